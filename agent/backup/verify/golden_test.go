package verify

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A leader and a node of different versions understand each other.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "database", goldentest.JSON[Database]())
	goldentest.Check(t, "outcome", goldentest.JSON[Outcome]())
}
