package service

import (
	"context"
	"errors"
	"testing"

	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

func TestExplainDevices(t *testing.T) {
	const stale, leaders = "the CDI spec is stale: generate it again", "its log says why"
	nodes := []sched.NodeExplanation{
		{ID: "stale", Filters: []sched.Verdict{{Filter: "devices", Detail: leaders}}},
		{ID: "down", Filters: []sched.Verdict{{Filter: "devices", Detail: leaders}}},
		{ID: "fits", Fits: true, Filters: []sched.Verdict{{Filter: "devices", OK: true}}},
	}
	ask := func(_ context.Context, node string, check state.NodeCheck) (state.NodeFindings, error) {
		if node == "down" {
			return state.NodeFindings{}, errors.New("it is down")
		}
		return state.NodeFindings{Devices: map[string]string{check.Devices[0]: stale}}, nil
	}
	explainDevices(t.Context(), nodes, []devices.Device{{Kind: devices.NVIDIA, Name: devices.All}}, ask)
	for i, want := range []string{stale, leaders, "fits"} {
		if got := nodeFits(nodes[i]); got != want {
			t.Errorf("node %s: %q, want %q", nodes[i].ID, got, want)
		}
	}
}
