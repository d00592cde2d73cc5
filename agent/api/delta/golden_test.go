package delta

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A command sends deltas to nodes of other versions.
func TestGolden(t *testing.T) {
	goldentest.CheckKeys(t, Header{})
	goldentest.Check(t, "header.json", goldentest.JSON[Header]())
}
