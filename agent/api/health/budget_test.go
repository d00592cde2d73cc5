package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/budget"
)

func TestBudgetProblems(t *testing.T) {
	nodes := []swarm.Node{{ID: "n1", Description: swarm.NodeDescription{Hostname: "small"}}}
	for name, tc := range map[string]struct {
		budget    api.TrafficBudget
		shortages []api.Shortage
		want      string
	}{
		"no budget":         {},
		"refusals long ago": {budget: api.TrafficBudget{Size: 128 << 20, Used: 127 << 20, Refusals: 9}},
		"refusals now": {
			api.TrafficBudget{Size: 128 << 20, Used: 96 << 20, Refusals: 9, Refusing: true},
			[]api.Shortage{{Cause: string(budget.NoMemory)}}, "(128MiB)",
		},
	} {
		stats := api.Stats{Nodes: []api.NodeStats{{ID: "n1", TrafficBudget: tc.budget, Shortages: tc.shortages}}}
		var got Problem
		for _, p := range problemsOf(nodes, nil, nil, stats, time.Now()) {
			if p.Topic == "traffic budget" {
				got = p
			}
		}
		if (got.Command == "meshswarm node logs small") != (tc.want != "") || !strings.Contains(got.Text, tc.want) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestShortagesNameServiceAndRemedy(t *testing.T) {
	nodes := []swarm.Node{{ID: "n1", Description: swarm.NodeDescription{Hostname: "small"}}}
	services := []swarm.Service{{ID: "s1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "broker"}}}}
	remedies := map[budget.Cause]string{
		budget.NoMemory: "add memory", budget.NoFiles: "LimitNOFILE", budget.ClientShare: "block it",
		budget.UDPFlows: "UDP flows", budget.UDPBurst: "rmem_max", budget.Attempts: "firewall drops",
		budget.NoPorts: "ip_local_port_range",
	}
	for _, cause := range budget.Causes() {
		stats := []api.NodeStats{{ID: "n1", Shortages: []api.Shortage{{Service: "s1", Cause: string(cause)}}}}
		got := budgetProblems(nodes, services, stats)
		if len(got) != 1 || !strings.Contains(got[0].Text, "of service broker") ||
			remedies[cause] == "" || !strings.Contains(got[0].Text, remedies[cause]) {
			t.Errorf("%s: got %+v", cause, got)
		}
	}
}

func TestShortageOfPortsNamesDestination(t *testing.T) {
	for destination, want := range map[string]string{"192.0.2.1:5432": "to 192.0.2.1:5432 ", "": "to the outside "} {
		shortage := api.Shortage{Cause: string(budget.NoPorts), Destination: destination}

		if got := shortageText(shortage, "", ""); !strings.Contains(got, want) {
			t.Errorf("the text for the destination %q is %q, want %q in it", destination, got, want)
		}
	}
}
