package engine

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Containers and volumes stay when the node is upgraded: the next version's engine reads what this one has stored.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "container.json", goldentest.JSON[record]())
	goldentest.Check(t, "volume.json", goldentest.JSON[volumeRecord]())
	goldentest.Check(t, formatFile, goldentest.JSON[format]())
}
