package health

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// A node that needs privileges for both ports has one problem, with the command that allows both.
func TestWebPortProblems(t *testing.T) {
	got := webPortProblems([]swarm.Node{{ID: "a"}, {ID: "b"}}, []api.ClosedPort{
		{NodeID: "b", Port: 80, Privileged: true}, {NodeID: "b", Port: 443, Privileged: true},
	})
	if len(got) != 1 || got[0].ID != "b" || got[0].Command != state.AllowPorts(80) {
		t.Errorf("got %+v", got)
	}
}

func TestBalancerProblems(t *testing.T) {
	got := balancerProblems([]swarm.Node{{ID: "a"}, {ID: "b"}},
		[]api.NodeStats{{ID: "a"}, {ID: "b", RefusedBalancer: "192.0.2.7"}})
	if len(got) != 1 || got[0].ID != "b" || !strings.Contains(got[0].Text, "192.0.2.7, which does not send the PROXY") {
		t.Errorf("got %+v", got)
	}
}

func TestLimitedProxyProblems(t *testing.T) {
	got := limitedProxyProblems([]swarm.Service{{ID: "a"}, {ID: "b"}}, []api.SiteStats{
		{ServiceID: "a", Route: "a.test", Limited: 9},
		{ServiceID: "b", Route: "b.test", LimitsProxy: true}, {ServiceID: "b", Route: "c.test", LimitsProxy: true},
	})
	if len(got) != 1 || got[0].ID != "b" || got[0].Severity != Info || !strings.Contains(got[0].Text, "for b.test ") {
		t.Errorf("got %+v", got)
	}
}
