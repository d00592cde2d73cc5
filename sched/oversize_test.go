package sched

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
)

// lead runs a leader and the nodes until the test ends. An error of the leader fails the test.
func (l *swarmTest) lead() {
	leader, err := New(Config{Store: l.store, Proposer: l.prop})
	if err != nil {
		l.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	l.t.Cleanup(func() { cancel(); all.Wait() })
	for i := range 5 {
		all.Go(func() { l.work(ctx, fmt.Sprintf("n%d", i)) })
	}
	all.Go(func() {
		if err := leader.Run(ctx); err != nil {
			l.t.Errorf("Run: %v", err)
		}
	})
}

func (l *swarmTest) create(id string, change func(*swarm.ServiceSpec)) {
	spec := webSpec(2, "app:1")
	spec.Name = id
	change(&spec)
	l.apply(state.Op{Action: state.Create, Object: &state.Revision{
		ServiceID: id, SpecVersion: 1, Spec: spec.TaskTemplate, Endpoint: spec.EndpointSpec,
	}}, state.Op{Action: state.Create, Object: &state.Service{ID: id, SpecVersion: 1, Spec: spec}})
}

// awaitTasks waits until both tasks of a service satisfy ok.
func (l *swarmTest) awaitTasks(service string, ok func(*state.Task) bool) {
	l.t.Helper()
	l.eventually(func(v state.View) string {
		tasks := v.TasksByService(service)
		if len(tasks) != 2 {
			return fmt.Sprintf("%s has %d tasks", service, len(tasks))
		}
		for _, t := range tasks {
			if !ok(t) {
				return fmt.Sprintf("a task of %s has the status %+v", service, t.Status)
			}
		}
		return ""
	})
}

func hasStarted(t *state.Task) bool { return t.Status.State == swarm.TaskStateRunning }

func withLabelOf(size int) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.Labels = map[string]string{"text": strings.Repeat("x", size)} }
}

// fillUp pads an object until an update of it only just fits into the log.
func (l *swarmTest) fillUp(get func(state.View) state.Object, labels func(state.Object) *map[string]string) {
	l.change(get, func(o state.Object) {
		*labels(o) = map[string]string{"text": ""}
		data, err := state.Batch{Ops: []state.Op{{Action: state.Update, Object: o}}}.Encode(state.Level)
		if err != nil {
			l.t.Fatal(err)
		}
		const forTimeAndVersion = 30
		(*labels(o))["text"] = strings.Repeat("x", state.MaxBatch-len(data)-forTimeAndVersion)
	})
}

func TestLargeServicesAreStoredInParts(t *testing.T) {
	l := newSwarmTest(t)
	names := []string{"a", "b", "c"}
	for _, name := range names {
		l.create(name, withLabelOf(state.MaxBatch/2))
	}
	l.lead()
	for _, name := range names {
		l.awaitTasks(name, hasStarted)
	}
}

func TestTooManyPortsFailAlone(t *testing.T) {
	l := newSwarmTest(t)
	l.apply(state.Op{Action: state.Create, Object: &state.Network{
		ID: "ingress", Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: "ingress"}, Ingress: true},
	}})
	l.create("media", func(s *swarm.ServiceSpec) {
		s.EndpointSpec = &swarm.EndpointSpec{}
		for port := uint32(10000); port < 24000; port += 2 { // a range would be stored short
			s.EndpointSpec.Ports = append(s.EndpointSpec.Ports, swarm.PortConfig{
				Protocol: "udp", TargetPort: port, PublishedPort: port, PublishMode: swarm.PortConfigPublishModeIngress,
			})
		}
	})
	l.create("web", withLabelOf(0))
	l.lead()
	l.awaitTasks("web", hasStarted)
	l.awaitTasks("media", func(t *state.Task) bool { return strings.Contains(t.Status.Err, "7000 published ports") })
}

// An object that has no room for what the leader adds holds up nothing else, and recovers when it becomes smaller.
func TestUnstorableObjectIsSetAside(t *testing.T) {
	l := newSwarmTest(t)
	l.apply(state.Op{Action: state.Create, Object: &state.Network{
		ID: "big", Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: "big"}},
	}})
	network := func(v state.View) state.Object { return v.Network("big") }
	l.fillUp(network, func(o state.Object) *map[string]string { return &o.(*state.Network).Spec.Labels })
	l.create("web", withLabelOf(0))
	l.lead()
	l.awaitTasks("web", hasStarted)
	if l.store.View().Network("big").IPAM != nil {
		t.Fatal("the network had room for a subnet")
	}

	l.change(network, func(o state.Object) { o.(*state.Network).Spec.Labels = nil })
	l.eventually(func(v state.View) string {
		if v.Network("big").IPAM == nil {
			return "the smaller network has no subnet"
		}
		return ""
	})
}

func withVolume(s *swarm.ServiceSpec) {
	s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: "volume", Source: "data-{{.Task.Slot}}", Target: "/d"}}
}

// The leader stores in the nodes where data lives. Large nodes do not fit into one entry, and a full one into none.
func TestLargeNodesHoldUpNothing(t *testing.T) {
	l := newSwarmTest(t)
	labels := func(o state.Object) *map[string]string { return &o.(*state.Node).Spec.Labels }
	for i := range 5 {
		node := func(v state.View) state.Object { return v.Node(fmt.Sprint("n", i)) }
		l.change(node, func(o state.Object) {
			o.(*state.Node).Mesh.Addr = netip.AddrFrom4([4]byte{100, 127, 0, byte(10 + i)})
			o.(*state.Node).Volumes = []state.Volume{{Name: fmt.Sprint("data-", i+1), Service: "db", Slot: i + 1}}
			*labels(o) = map[string]string{"text": strings.Repeat("x", state.MaxBatch/3)}
		})
		if i == 0 {
			l.fillUp(node, labels)
		}
	}
	l.create("db", func(s *swarm.ServiceSpec) {
		withVolume(s)
		*s.Mode.Replicated.Replicas = 5
	})
	for i := range 5 {
		l.apply(state.Op{Action: state.Create, Object: &state.Task{
			ID: fmt.Sprint("db", i), ServiceID: "db", ServiceName: "db", SpecVersion: 1, Slot: i + 1,
			NodeID: fmt.Sprint("n", i), RunningAt: time.Now(),
			DesiredState: swarm.TaskStateRunning, Status: swarm.TaskStatus{State: swarm.TaskStateRunning},
		}})
	}
	l.lead()
	l.eventually(func(v state.View) string {
		for _, n := range v.Nodes() {
			isFull, isSetAside := n.ID == "n0", !state.WhySetAside(v, n).Empty()
			if isSetAside != isFull || (len(n.Claims) == 0 && !isFull) {
				return fmt.Sprintf("%s has %d records, and is set aside: %t", n.ID, len(n.Claims), isSetAside)
			}
		}
		return ""
	})
	l.create("web", withLabelOf(0))
	l.awaitTasks("web", hasStarted)
}

// The reason why a task waits quotes the spec, and each replica stores it.
func TestLongRefusalIsClipped(t *testing.T) {
	l := newSwarmTest(t)
	l.create("web", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id==" + strings.Repeat("x", 1<<16)}}
	})
	l.lead()
	l.awaitTasks("web", func(t *state.Task) bool { return t.Status.Err != "" && len(t.Status.Err) < 1<<12 })
}

// A large range in host mode needs no single port, but no two tasks can share it.
func TestBusyPortOfHostRange(t *testing.T) {
	l := newSwarmTest(t)
	l.apply(state.Op{Action: state.Create, Object: &state.Network{
		ID: "ingress", Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: "ingress"}, Ingress: true},
	}})
	for i := range 5 {
		l.change(func(v state.View) state.Object { return v.Node(fmt.Sprint("n", i)) }, func(o state.Object) {
			o.(*state.Node).PortErrors = map[string]string{"3478/udp": "in use"}
			if i == 0 {
				o.(*state.Node).PortErrors = map[string]string{"50000/udp": "in use"}
			}
		})
	}
	l.create("turn", func(s *swarm.ServiceSpec) {
		s.EndpointSpec = &swarm.EndpointSpec{Ports: portrangetest.Coturn("host")}
	})
	l.lead()
	const waits = "host-mode port already in use on 5 nodes: 3478/tcp, 3478/udp, 49152-65535/udp"
	l.awaitTasks("turn", func(t *state.Task) bool { // only one of them waits for a port of the range
		return (hasStarted(t) && t.NodeID == "n0") || strings.Contains(t.Status.Err, waits)
	})
}
