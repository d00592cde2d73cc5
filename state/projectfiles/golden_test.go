package projectfiles

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The secrets of large archives that released versions have stored are still understood.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "large", goldentest.JSON[Large]())
	goldentest.Check(t, "contents", goldentest.JSON[Contents]())
}
