package sched

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/meshswarm/meshswarm/sched/assign/assigntest"
	"github.com/meshswarm/meshswarm/state"
)

// TestAssign: the assignments of two nodes in a swarm of three.
func TestAssign(t *testing.T) {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	defer s.close()
	for _, c := range []string{"n1 label=in=front", "n2 label=in=front", "n3 label=in=back"} {
		var id, l string
		fmt.Sscan(c, &id, &l)
		s.command([]string{"node", id, l})
	}
	s.command([]string{"network", "ingress", "ingress", "subnet=10.0.0.0/20"})
	s.command([]string{"network", "front", "subnet=10.1.0.0/24"})
	s.command([]string{"network", "back", "subnet=10.2.0.0/24"})
	s.command([]string{"service", "web", "replicas=2", "network=front:www", "port=8080:80",
		"constraint=node.labels.in==front"})
	s.command([]string{"service", "db", "network=back", "endpoint=dnsrr", "constraint=node.labels.in==back"})
	// In the ingress network only for outgoing connections.
	s.command([]string{"service", "lone", "constraint=node.labels.in==back"})
	s.settle()
	s.report(s.task("web", 1).ID, swarm.TaskStateRunning, "started")
	s.report(s.task("web", 2).ID, swarm.TaskStateStarting, "starting")
	s.settle()
	web1, web2, db, lone := s.task("web", 1), s.task("web", 2), s.task("db", 1), s.task("lone", 1)

	a := assigntest.Assign(s.store.View(), "n3")
	check(t, "tasks of n3", sorted(a.Tasks), []string{db.ID, lone.ID}...)
	check(t, "networks of n3", sorted(a.Networks), "net-back", "net-ingress")
	check(t, "services of n3", sorted(a.Services), "svc-db", "svc-web") // web because of its port
	check(t, "nodes", sorted(a.Nodes), "n1", "n2", "n3")
	if at := a.Tasks[db.ID]; at.Spec.ContainerSpec == nil || at.Spec.ContainerSpec.Image != "app:1" {
		t.Errorf("task without its spec: %+v", at)
	}
	// n3 does not get web's network front.
	if d := cmp.Diff(state.Endpoint{
		TaskID: web1.ID, ServiceID: "svc-web", NodeID: web1.NodeID, Slot: 1, Name: web1.Name(),
		State: state.EndpointServing,
		Addrs: map[string][]netip.Addr{"net-ingress": {netip.MustParseAddr("10.0.0.4")}},
	}, a.Endpoints[web1.ID], assigntest.Equate); d != "" {
		t.Error(d)
	}
	if got := a.Endpoints[web2.ID].State; got != state.EndpointUp {
		t.Errorf("a task that starts is %q", got)
	}
	n1 := assigntest.Assign(s.store.View(), "n1")
	check(t, "endpoints of n1", sorted(n1.Endpoints), web1.ID, web2.ID)
	check(t, "networks of n1", sorted(n1.Networks), "net-front", "net-ingress")
	if d := cmp.Diff(state.AssignedService{
		ID: "svc-web", Name: "web", Ports: n1.Services["svc-web"].Ports,
		Aliases: map[string][]string{"net-front": {"www"}},
		VIPs: map[string][]netip.Addr{"net-front": {netip.MustParseAddr("10.1.0.2")},
			"net-ingress": {netip.MustParseAddr("10.0.0.2")}},
	}, n1.Services["svc-web"], assigntest.Equate); d != "" {
		t.Error(d)
	}

	// A removed service drains; a node that is down has no endpoints.
	s.command([]string{"rm", "web"})
	s.settle()
	n1 = assigntest.Assign(s.store.View(), "n1")
	if got := n1.Endpoints[web1.ID].State; got != state.EndpointDraining {
		t.Errorf("task of a removed service is %q", got)
	}
	if got := n1.Services["svc-web"]; !got.Removed || len(got.VIPs) == 0 || len(got.Ports) != 0 {
		t.Errorf("a removed service whose tasks stop keeps its names only: %+v", got)
	}
	s.command([]string{"node", web1.NodeID, "state=down"})
	a = assigntest.Assign(s.store.View(), "n3")
	if _, ok := a.Endpoints[web1.ID]; ok || !a.Nodes[web1.NodeID].Down {
		t.Error("a node that is down has endpoints")
	}
}

// TestAssignHostnames: other tasks can resolve the host name of a container, with its placeholders expanded.
func TestAssignHostnames(t *testing.T) {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	defer s.close()
	s.command([]string{"node", "n1"})
	s.command([]string{"network", "front", "subnet=10.1.0.0/24"})
	s.command([]string{"service", "plain", "network=front", "hostname=alpha"})
	s.command([]string{"service", "web", "network=front", "replicas=2", "hostname={{.Service.Name}}-{{.Task.Slot}}"})
	s.command([]string{"service", "none", "network=front"})
	s.settle()
	a := assigntest.Assign(s.store.View(), "n1")
	for _, want := range []struct {
		service string
		slot    int
		name    string
	}{{"plain", 1, "alpha"}, {"web", 1, "web-1"}, {"web", 2, "web-2"}, {"none", 1, ""}} {
		if got := a.Endpoints[s.task(want.service, want.slot).ID].Hostname; got != want.name {
			t.Errorf("%s.%d is called %q, want %q", want.service, want.slot, got, want.name)
		}
	}
}

func check(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if d := cmp.Diff(want, got, cmpopts.SortSlices(func(a, b string) bool { return a < b })); d != "" {
		t.Errorf("%s (-want +got):\n%s", what, d)
	}
}
