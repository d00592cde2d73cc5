package directories

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

func TestGolden(t *testing.T) { goldentest.Check(t, "directories", goldentest.JSON[[]entry]()) }
