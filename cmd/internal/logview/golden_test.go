package logview

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A collector's cursor file outlives an upgrade.
func TestGolden(t *testing.T) { goldentest.Check(t, "cursor", goldentest.JSON[place]()) }
