package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

func TestWrongClock(t *testing.T) {
	nodes := []swarm.Node{{
		ID: "n1", Description: swarm.NodeDescription{Hostname: "vm1"},
		Status: swarm.NodeStatus{State: swarm.NodeStateReady},
	}}
	for ahead, want := range map[float64]string{0: "", 600: "10 minutes ahead of", -1800: "30 minutes behind"} {
		stats := ownapi.Stats{Nodes: []ownapi.NodeStats{{ID: "n1", ClockAhead: ahead}}}
		got := Problems(nodes, nil, nil, stats, time.Now())
		if (len(got) == 0) != (want == "") ||
			want != "" && (got[0].Name != "vm1" || !strings.Contains(got[0].Text, want)) {
			t.Errorf("%v s: %+v, want %q", ahead, got, want)
		}
	}
}
