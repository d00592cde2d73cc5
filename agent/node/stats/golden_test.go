package stats

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

// Managers understand the reports of nodes of other versions.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "report", goldentest.JSON[Report]())
	goldentest.CheckWords(t, map[string]any{"/stats": ReportPath, "meshswarm.metrics": state.LabelMetrics})
}
