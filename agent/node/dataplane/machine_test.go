package dataplane

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

func TestOnlyApprovedEntriesOpenTheMachine(t *testing.T) {
	task := listedTask("10.0.0.0/8,db.example.com,192.0.2.0/24", swarm.TaskStateRunning)
	task.Spec.ContainerSpec = &swarm.ContainerSpec{Hosts: []string{"host-gateway a", "172.17.0.1 b"}}
	task.Machine = state.TaskMachine{
		Closed: true, Approved: []string{"host 172.17.0.1", "10.0.0.0/8", "db.example.com"},
	}
	list := egress.In(task.ServiceLabels)

	rule := machineRuleOf(task, list)
	if !rule.Closed || !slices.Equal(rule.Hosts, []string{"172.17.0.1"}) {
		t.Errorf("got %+v, want a closed rule with the host 172.17.0.1", rule)
	}
	if got, want := rule.List.String(), "10.0.0.0/8,db.example.com"; got != want {
		t.Errorf("got the list %s, want %s", got, want)
	}

	task.Spec.ContainerSpec.DNSConfig = &swarm.DNSConfig{Nameservers: []string{"192.0.2.53"}}
	if got, want := machineRuleOf(task, list).List.String(), "10.0.0.0/8"; got != want {
		t.Errorf("with other name servers, got the list %s, want %s", got, want)
	}
}

func TestMachineRuleOfContainers(t *testing.T) {
	for _, closed := range []bool{false, true} {
		container := state.AttachedContainer{Hosts: []string{"db:host-gateway", "six:2001:db8::1"}}
		container.MachineClosed = closed

		rule := machineRuleOf(state.AssignedTask{Spec: executor.AttachmentSpec(container)}, nil)
		if rule.Closed != closed || !slices.Equal(rule.Hosts, []string{"host-gateway", "2001:db8::1"}) {
			t.Errorf("closed %t: got %+v", closed, rule)
		}
	}
}

func TestRunningTaskIsClosed(t *testing.T) {
	database := firewall.Destination{To: netip.MustParseAddrPort("127.0.0.1:5432")}
	e, task := newTestLists(t), listedTask("", swarm.TaskStateRunning)
	e.assign(withTask(task))
	f := e.open(task)
	if got := f.CheckMachine("tcp", database); got != firewall.MachineStillOpen {
		t.Errorf("with the assignments of 0.6: got the verdict %d, want an open port", got)
	}
	f.RecordMachine("tcp", database, firewall.MachineStillOpen)

	task.Machine.Closed = true
	e.assign(withTask(task))
	e.settleMachine()
	if got := f.CheckMachine("tcp", database); got != firewall.MachineRefused {
		t.Errorf("after a deploy: got the verdict %d, want a refusal", got)
	}
	if got := e.firewall.MachinePorts(); len(got) > 0 {
		t.Errorf("after a deploy, %v is reported as open", got)
	}
}

func TestServedPorts(t *testing.T) {
	sockets := new(handover.Sockets)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for _, name := range []string{":8080", "192.0.2.1:8081"} {
		if _, err := sockets.Listen("tcp", name, func() (net.Listener, error) { return ln, nil }); err != nil {
			t.Fatal(err)
		}
	}

	publishing := func(network string, port uint32) state.AssignedTask {
		task := listedTask("", swarm.TaskStateRunning)
		task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: network}}
		task.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{Protocol: "tcp", PublishedPort: port}}}
		return task
	}
	s := newServedPorts(sockets, "http://192.0.2.1:3128")
	s.assign(state.Assignments{Tasks: map[string]state.AssignedTask{
		"exporter": publishing("host", 9100), "unopened": publishing("overlay", 5432), "alone": publishing("none", 22),
	}})

	for to, want := range map[string]bool{
		"192.0.2.2:8080": true, "192.0.2.1:8081": true, "192.0.2.1:9100": true, "192.0.2.1:3128": true,
		"192.0.2.2:8081": false, "192.0.2.1:5432": false, "192.0.2.1:22": false, "192.0.2.2:3128": false,
	} {
		if got := s.has("tcp", netip.MustParseAddrPort(to)); got != want {
			t.Errorf("%s: served is %t, want %t", to, got, want)
		}
		if s.has("udp", netip.MustParseAddrPort(to)) {
			t.Errorf("%s is served for UDP", to)
		}
	}

	_ = ln.Close()
	if s.has("tcp", netip.MustParseAddrPort("192.0.2.2:8080")) {
		t.Error("a port that the node has closed is served")
	}
}

func TestStandaloneContainerHasNoService(t *testing.T) {
	task := state.AssignedTask{Task: state.Task{ID: "id", ServiceID: "id"}}
	if got := firewallService(task); got != "id" {
		t.Errorf("a service's task has the service %q", got)
	}

	task.Spec.NetworkAttachmentSpec = &swarm.NetworkAttachmentSpec{}
	if got := firewallService(task); got != "" {
		t.Errorf("a container has the service %q", got)
	}
}
