package archive

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The process is of the build that started the container, and the engine may be of a later one.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "request", goldentest.JSON[Request]())
	goldentest.Check(t, "failure", goldentest.JSON[Failure]())
}
