package health

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestMachineProblems(t *testing.T) {
	services := make([]swarm.Service, 3)
	for i, name := range []string{"shop_web", "lone", "fixed"} {
		services[i].ID, services[i].Spec.Name = name, name
	}
	services[0].Spec.Labels = map[string]string{state.LabelStack: "shop"}
	services[2].Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Hosts: []string{"host-gateway db"}}

	nodes := []swarm.Node{
		{ID: "1", Description: swarm.NodeDescription{Hostname: "one"}},
		{ID: "2", Description: swarm.NodeDescription{Hostname: "two"}},
	}
	database := api.MachinePort{Service: "shop_web", Protocol: "tcp", Port: 5432}
	stats := []api.NodeStats{
		{ID: "1", MachinePorts: []api.MachinePort{database, {Protocol: "tcp", Port: 22}}},
		{ID: "2", MachinePorts: []api.MachinePort{
			database,
			{Service: "lone", Protocol: "udp", Port: 8125, StillOpen: true},
			{Service: "lone", Protocol: "tcp", Port: 25, StillOpen: true},
			{Service: "fixed", Protocol: "tcp", Port: 5432},
			{Service: "removed", Protocol: "tcp", Port: 5432},
		}},
	}

	var got []string
	for _, p := range machineProblems(nodes, services, stats) {
		got = append(got, p.Severity+": "+p.Name+" "+p.Text)
	}
	want := []string{
		"warning: one has a standalone container that connects to port 22/tcp of its own machine, which a new " +
			"container reaches only with `--add-host host.docker.internal:host-gateway`",
		"error: shop_web was refused port 5432/tcp of its own machine on one, two: if it needs that, add " +
			"`extra_hosts: [\"host.docker.internal:host-gateway\"]` to the service",
		"error: lone uses ports 25/tcp, 8125/udp of its own machine on two, which its next deploy closes: run " +
			"`meshswarm service update --host-add host.docker.internal:host-gateway lone`",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the problems (-want +got):\n%s", diff)
	}
}
