package sched

import (
	"net/netip"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/assign/assigntest"
	"github.com/meshswarm/meshswarm/state"
)

// TestSingle: a container of `docker run` in a swarm's network has a task without a service. The task gets addresses
// and its own node, whatever that node's filters are. It survives changes of leader and an absence of the node, and
// leaves nothing behind.
func TestSingle(t *testing.T) {
	w := newWorld(t)
	defer func() { w.close() }()
	node := &state.Node{ID: "n1", Spec: swarm.NodeSpec{Availability: swarm.NodeAvailabilityDrain},
		Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
	net := &state.Network{ID: "net", Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: "shop"},
		Attachable: true, IPv6Enabled: true}}
	w.apply(state.Op{Action: state.Create, Object: node}, state.Op{Action: state.Create, Object: net})
	w.settle()
	subnet := Subnets(w.store.View().Network("net"))[0]
	asked := netip.PrefixFrom(subnet.Addr().Next().Next().Next().Next(), subnet.Bits())
	w.apply(
		state.Op{Action: state.Create, Object: &state.Revision{ServiceID: "one", SpecVersion: 1, Spec: swarm.TaskSpec{
			Runtime:  swarm.RuntimeNetworkAttachment,
			Networks: []swarm.NetworkAttachmentConfig{{Target: "net", Aliases: []string{"tool"}}},
		}}},
		state.Op{Action: state.Create, Object: &state.Task{
			ID: "one", ServiceID: "one", ServiceName: "shell", SpecVersion: 1, NodeID: "n1",
			DesiredState: swarm.TaskStateRunning,
			Status:       swarm.TaskStatus{State: swarm.TaskStateNew},
			Networks:     []state.Attachment{{NetworkID: "net", Addresses: []netip.Prefix{asked}}},
		}},
	)
	w.work()
	one := w.store.View().Task("one")
	if one.Status.State != swarm.TaskStateRunning || len(one.Networks) != 1 || len(one.Networks[0].Addresses) != 2 ||
		one.Networks[0].Addresses[0] != asked {
		t.Fatalf("%s: %+v", one.Status.State, one.Networks)
	}
	e := assigntest.Assign(w.store.View(), "n1").Endpoints["one"]
	if e.State != state.EndpointServing || e.Name != "shell" || len(e.Aliases["net"]) != 1 {
		t.Errorf("others are told of %+v", e)
	}

	away := w.store.View().Node("n1").Clone()
	away.Status.State, away.Down = swarm.NodeStateDown, w.clock.Now()
	w.apply(state.Op{Action: state.Update, Object: away, Expected: away.Modified})
	w.lead()
	w.advance(48 * time.Hour)
	one = w.store.View().Task("one")
	if one == nil || one.Status.State != swarm.TaskStateRunning ||
		one.DesiredState != swarm.TaskStateRunning {
		t.Errorf("after two days without its node: %+v", one)
	}

	back := w.store.View().Node("n1").Clone()
	back.Status.State = swarm.NodeStateReady
	w.apply(state.Op{Action: state.Update, Object: back, Expected: back.Modified})
	w.report("one", swarm.TaskStateComplete, "finished")
	w.work()
	if v := w.store.View(); v.Task("one") != nil || v.Revision("one", 1) != nil {
		t.Error("something is left of a container that ended")
	}
}
