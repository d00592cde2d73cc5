package seed

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Nodes can read the records of released versions.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "copy", goldentest.JSON[Version]())
	goldentest.Check(t, "record", goldentest.JSON[Record]())
}
