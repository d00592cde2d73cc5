package cert

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// TestGolden: what nodes of two versions send each other, and what a node keeps on disk.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "inventory", goldentest.JSON[inventory]())
	goldentest.Check(t, "news", goldentest.JSON[news]())
	goldentest.Check(t, "key-file", goldentest.JSON[keyFile]())
}
