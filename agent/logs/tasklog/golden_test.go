package tasklog

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Containers outlive the version that has labelled them.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "label", goldentest.JSON[record]())
	goldentest.CheckWords(t, map[string]any{"meshswarm.log": Label})
}
