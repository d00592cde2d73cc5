package nodelock

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The owner of a locked directory is known whichever version it runs.
func TestGolden(t *testing.T) { goldentest.Check(t, "lock", goldentest.JSON[Owner]()) }
