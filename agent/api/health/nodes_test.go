package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestWrongClock(t *testing.T) {
	nodes := []swarm.Node{{
		ID: "n1", Description: swarm.NodeDescription{Hostname: "vm1"},
		Status: swarm.NodeStatus{State: swarm.NodeStateReady},
	}}
	for ahead, want := range map[float64]string{0: "", 600: "10 minutes ahead of", -1800: "30 minutes behind"} {
		stats := api.Stats{Nodes: []api.NodeStats{{ID: "n1", ClockAhead: ahead}}}
		got := problemsOf(nodes, nil, nil, stats, time.Now())
		if (len(got) == 0) != (want == "") ||
			(want != "" && (got[0].Name != "vm1" || !strings.Contains(got[0].Text, want))) {
			t.Errorf("%v s: %+v, want %q", ahead, got, want)
		}
	}
}

func TestNodeThatCanStartNoContainer(t *testing.T) {
	for availability, want := range map[swarm.NodeAvailability]string{
		swarm.NodeAvailabilityDrain: "info node vm1 is drained, and runs no tasks | " +
			"meshswarm node inspect --pretty vm1",
		swarm.NodeAvailabilityActive: "error node vm1 cannot run tasks: no container can start there: noexec; fix " +
			"that, or keep it as a node without tasks: `meshswarm node update --availability drain vm1` | " +
			"meshswarm doctor vm1",
	} {
		nodes := []swarm.Node{{
			ID: "n1", Spec: swarm.NodeSpec{Availability: availability},
			Description: swarm.NodeDescription{Hostname: "vm1"},
			Status:      swarm.NodeStatus{State: swarm.NodeStateDisconnected, Message: state.NoStart + ": noexec"},
		}}
		if got := lines(problemsOf(nodes, nil, nil, api.Stats{}, time.Now())); len(got) != 1 || got[0] != want {
			t.Errorf("%s: %q, want %q", availability, got, want)
		}
	}
}
