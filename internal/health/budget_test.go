package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

func TestBudgetProblems(t *testing.T) {
	nodes := []swarm.Node{{ID: "n1", Description: swarm.NodeDescription{Hostname: "small"}}}
	for name, tc := range map[string]struct {
		budget ownapi.TrafficBudget
		want   string
	}{
		"an older node":     {},
		"refusals long ago": {budget: ownapi.TrafficBudget{Size: 128 << 20, Used: 127 << 20, Refusals: 9}},
		"refusals now": {
			ownapi.TrafficBudget{Size: 128 << 20, Used: 96 << 20, Refusals: 9, Refusing: true}, "(128MiB)",
		},
	} {
		stats := ownapi.Stats{Nodes: []ownapi.NodeStats{{ID: "n1", TrafficBudget: tc.budget}}}
		var got Problem
		for _, p := range Problems(nodes, nil, nil, stats, time.Now()) {
			if p.Topic == "traffic budget" {
				got = p
			}
		}
		if (got.Command == "meshswarm node logs small") != (tc.want != "") || !strings.Contains(got.Text, tc.want) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
