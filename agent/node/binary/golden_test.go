package binary

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A node asks the programs of later versions what they are.
func TestGolden(t *testing.T) { goldentest.Check(t, "version", goldentest.JSON[Version]()) }
