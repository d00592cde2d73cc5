package sched

import (
	"fmt"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/sched/assign/assigntest"
	"github.com/meshswarm/meshswarm/state"
)

// TestOpenHostPorts: host-mode ports without a number get one that is free on the task's node, and not published on all
// nodes.
func TestOpenHostPorts(t *testing.T) {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	defer s.close()
	s.command([]string{"node", "n1"})
	s.command([]string{"node", "n2"})
	s.command([]string{"network", "ingress", "ingress", "subnet=10.0.0.0/20"})
	s.command([]string{"service", "all", fmt.Sprintf("port=%d:80", firstOpen+5)})
	s.command([]string{"service", "one", "replicas=600", "port=0:80/host"})
	s.settle()
	used, assigned := map[string]string{}, map[string]state.Assignments{}
	for _, n := range s.store.View().Nodes() {
		assigned[n.ID] = assigntest.Assign(s.store.View(), n.ID)
	}
	for _, task := range s.store.View().TasksByService("svc-one") {
		at := assigned[task.NodeID].Tasks[task.ID]
		port := at.EndpointSpec.Ports[0]
		where := fmt.Sprint(task.NodeID, " ", port.PublishedPort)
		if port.PublishedPort < firstOpen || port.PublishedPort > lastDynamic || port.PublishedPort == firstOpen+5 ||
			port.TargetPort != 80 {
			t.Errorf("task %s has port %+v", task.ID, port)
		}
		if used[where] != "" {
			t.Errorf("tasks %s and %s share port %s", used[where], task.ID, where)
		}
		used[where] = task.ID
	}
	if len(used) != 600 {
		t.Errorf("%d ports for 600 tasks", len(used))
	}
	r := s.store.View().Revision("svc-one", 1)
	if port := r.Endpoint.Ports[0].PublishedPort; port != 0 {
		t.Errorf("the service itself has port %d", port)
	}
	// A node without a free port gets no task, and the reason is reported.
	n := s.loop.parts.board.nodes["n1"]
	for port := uint32(firstOpen); port <= lastDynamic; port++ {
		n.ports[portKey{"tcp", port}]++
	}
	if _, err := s.loop.parts.allocator.choosePorts("t", n, newRevisionInfo(r)); err == nil {
		t.Error("a port was found on a full node")
	}
	checkFree(t, s.store.View())
}

// checkFree checks that an ingress port which is allocated later is not used by any task.
func checkFree(t *testing.T, v state.View) {
	t.Helper()
	b := newBoard(v, v.Tasks()[0].CreatedAt)
	taken := 0
	for port := uint32(firstDynamic); port <= lastDynamic; port++ {
		if newParts(b, Config{}).allocator.hostPort(portKey{"tcp", port}) {
			taken++
		}
	}
	if taken < 300 {
		t.Errorf("%d ports are known as taken", taken)
	}
}

// Tasks in a network of their node get no addresses. The node's engine opens their ports, even those that the agent may
// not open.
func TestOwnNetwork(t *testing.T) {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	defer s.close()
	s.command([]string{"node", "n1", "minport=1024"})
	s.command([]string{"network", "ingress", "ingress", "subnet=10.0.0.0/20"})
	s.command([]string{"service", "low", "port=81:80/host"})
	s.command([]string{"service", "here", "replicas=2", "network=host", "port=80:80/host"})
	s.settle()
	var nodes []string
	for _, task := range s.store.View().TasksByService("svc-here") {
		nodes = append(nodes, task.NodeID)
		if len(task.Networks) > 0 {
			t.Errorf("task %s has addresses: %+v", task.ID, task.Networks)
		}
	}
	slices.Sort(nodes)
	if !slices.Equal(nodes, []string{"", "n1"}) {
		t.Errorf("two tasks with the same port are on nodes %q", nodes)
	}
	if task := s.store.View().TasksByService("svc-low")[0]; task.NodeID != "" {
		t.Errorf("the agent of %s may not open port 81", task.NodeID)
	}
}
