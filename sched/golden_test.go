package sched

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

// TestGolden: explanations from leaders of released versions can be read, and the labels of services keep their names.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "explanation", goldentest.JSON[Explanation]())
	goldentest.CheckWords(t, map[string]any{
		"replicated":               string(state.ModeReplicated),
		"global":                   string(state.ModeGlobal),
		"replicated-job":           string(state.ModeReplicatedJob),
		"global-job":               string(state.ModeGlobalJob),
		"meshswarm.update.timeout": state.LabelUpdateTimeout, "meshswarm.rebalance": state.LabelRebalance,
		"meshswarm.volumes.wait": state.LabelVolumeWait,
	})
}
