package enroll

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The laptop's version need not be the swarm's.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "request", goldentest.JSON[Request]())
	goldentest.Check(t, "removal", goldentest.JSON[Removal]())
	goldentest.Check(t, "maintenance", goldentest.JSON[Maintenance]())
	goldentest.Check(t, "result", goldentest.JSON[Result]())
}
