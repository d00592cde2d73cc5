package manager

import (
	"context"
	"errors"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

// soloQuorum is the only manager of a swarm.
type soloQuorum struct{ *rafttest.Proposer }

func (soloQuorum) Leader() (id, addr string)                        { return "m1", "" }
func (soloQuorum) IsLeader() bool                                   { return true }
func (soloQuorum) Serves() bool                                     { return true }
func (soloQuorum) Timing() raft.Timing                              { return raft.Timing{} }
func (soloQuorum) Members() []state.Member                          { return nil }
func (soloQuorum) AddManager(context.Context, string, string) error { return nil }
func (soloQuorum) RemoveManager(context.Context, string) error      { return nil }
func (soloQuorum) Verify(context.Context) error                     { return nil }
func (soloQuorum) TransferLeadership(context.Context) error         { return nil }

// leading is a manager whose leader's mind runs, with an attachable network and two nodes.
func leading(t *testing.T) *Cluster {
	t.Helper()
	store := state.New()
	m := &Cluster{nodeID: "m1", store: store, raft: soloQuorum{rafttest.NewProposer(store)}}
	network := func(id string, attachable bool) state.Op {
		return state.Op{Action: state.Create,
			Object: &state.Network{ID: id,
				Spec:     swarm.NetworkSpec{Annotations: swarm.Annotations{Name: id}, Attachable: attachable},
				Reserved: map[string]netip.Addr{"printer": netip.MustParseAddr("10.0.0.9")}}}
	}
	node := func(id string) state.Op {
		return state.Op{
			Action: state.Create, Object: &state.Node{ID: id, Status: swarm.NodeStatus{State: swarm.NodeStateReady}},
		}
	}
	ops := []state.Op{{
		Action: state.Create, Object: &state.Cluster{
			ID: "s", DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, SubnetSize: 28,
		},
	},
		node("n1"), node("n2"), network("shop", true)}
	if _, err := m.raft.Propose(t.Context(), state.Batch{Ops: ops, Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	leader, err := sched.New(sched.Config{Store: store, Proposer: m.raft})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- leader.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	if err := m.await(t.Context(), func(v state.View) bool { return v.Network("shop").IPAM != nil }); err != nil {
		t.Fatal(err)
	}
	if _, err := m.raft.Propose(t.Context(),
		state.Batch{Ops: []state.Op{network("back", false)}, Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	return m
}

func wish(container, network string, addrs ...string) AttachRequest {
	place := state.AttachedNetwork{ID: network, Name: network}
	for _, a := range addrs {
		place.Addrs = append(place.Addrs, netip.MustParseAddr(a))
	}
	return AttachRequest{
		Name:     container + "-name",
		Spec:     swarm.TaskSpec{NetworkAttachmentSpec: &swarm.NetworkAttachmentSpec{ContainerID: container}},
		Networks: []state.AttachedNetwork{place},
	}
}

func TestAttach(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		m := leading(t)
		id, err := m.attach(t.Context(), "n1", wish("c1", "shop", "10.0.0.7"))
		if err != nil {
			t.Fatal(err)
		}
		task := m.store.View().Task(id)
		if task.Status.State != swarm.TaskStateAssigned || task.NodeID != "n1" || task.Name() != "c1-name" ||
			task.Networks[0].Addresses[0].String() != "10.0.0.7/28" {
			t.Errorf("the task is %+v", task)
		}
		for name, tt := range map[string]struct {
			node string
			req  AttachRequest
			want string
		}{
			"unknown network":  {"n1", wish("c2", "nope"), "network nope not found"},
			"not for them":     {"n1", wish("c3", "back"), "not manually attachable"},
			"address in use":   {"n2", wish("c4", "shop", "10.0.0.7"), "10.0.0.7 of network shop is in use"},
			"gateway":          {"n2", wish("c5", "shop", "10.0.0.1"), "is in use"},
			"reserved":         {"n2", wish("c6", "shop", "10.0.0.9"), "10.0.0.9 is not for containers"},
			"other subnet":     {"n2", wish("c7", "shop", "10.9.0.7"), "in no subnet"},
			"no such node":     {"n9", wish("c8", "shop"), "no member"},
			"nothing asked of": {"n1", AttachRequest{}, "needs a name"},
		} {
			_, err := m.attach(t.Context(), tt.node, tt.req)
			var refusal *rpc.Error
			if !errors.As(err, &refusal) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s: got %v, want a refusal with %q", name, err, tt.want)
			}
		}

		// The container runs again: its earlier task is removed first, and another node cannot do that.
		if err := m.detach(t.Context(), "n2", id); err != nil ||
			m.store.View().Task(id).DesiredState != swarm.TaskStateRunning {
			t.Errorf("another node gave the place up: %v", err)
		}
		again := make(chan error, 1)
		go func() {
			_, err := m.attach(context.Background(), "n1", wish("c1", "shop", "10.0.0.7"))
			again <- err
		}()
		if err := m.await(t.Context(),
			func(v state.View) bool { return v.Task(id).DesiredState == swarm.TaskStateRemove }); err != nil {
			t.Fatal(err)
		}
		ended := m.store.View().Task(id).Clone()
		ended.Status.State = swarm.TaskStateShutdown // as its node reports
		if _, err := m.raft.Propose(t.Context(),
			state.Batch{
				Ops: []state.Op{{Action: state.Update, Object: ended, Expected: ended.Modified}}, Time: time.Now(),
			}); err != nil {
			t.Fatal(err)
		}
		if err := <-again; err != nil {
			t.Errorf("the second run: %v", err)
		}
	})
}

// A port that somebody has is refused before the container runs, as an engine does.
func TestPublisher(t *testing.T) {
	ports := func(mode swarm.PortConfigPublishMode, published uint32) []swarm.PortConfig {
		return []swarm.PortConfig{
			{Protocol: swarm.PortConfigProtocolTCP, TargetPort: 80, PublishedPort: published, PublishMode: mode},
		}
	}
	store := state.New()
	ops := []state.Op{
		{Action: state.Create, Object: &state.Service{ID: "s",
			Spec:     swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}},
			Endpoint: swarm.Endpoint{Ports: ports(swarm.PortConfigPublishModeIngress, 8080)}}},
		{Action: state.Create, Object: &state.Revision{ServiceID: "c", SpecVersion: 1,
			Spec:     swarm.TaskSpec{Runtime: swarm.RuntimeNetworkAttachment},
			Endpoint: &swarm.EndpointSpec{Ports: ports(swarm.PortConfigPublishModeHost, 8081)}}},
		{Action: state.Create, Object: &state.Task{ID: "c", ServiceID: "c", ServiceName: "box", SpecVersion: 1,
			NodeID:       "n1",
			DesiredState: swarm.TaskStateRunning, Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}},
	}
	if err := store.Apply(1, state.Batch{Ops: ops, Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		node, name string
		port       uint32
		want       string
	}{
		{"n1", "new", 8080, "service web"},
		{"n2", "new", 8080, "service web"},
		{"n1", "new", 8081, "container box"},
		{"n1", "box", 8081, ""}, // itself, before
		{"n2", "new", 8081, ""},
		{"n1", "new", 8082, ""},
	} {
		if got := publisher(store.View(), tt.node, tt.name,
			ports(swarm.PortConfigPublishModeHost, tt.port)[0]); got != tt.want {
			t.Errorf("port %d on %s for %s: %q, want %q", tt.port, tt.node, tt.name, got, tt.want)
		}
	}
}

// A network that was made a moment ago takes containers: its addresses are waited for.
func TestAttachToNewNetwork(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		m := leading(t)
		n := &state.Network{
			ID: "new", Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: "new"}, Attachable: true},
		}
		if _, err := m.raft.Propose(t.Context(),
			state.Batch{Ops: []state.Op{{Action: state.Create, Object: n}}, Time: time.Now()}); err != nil {
			t.Fatal(err)
		}
		m.awaitSubnets(t.Context())
		if m.store.View().Network("new").IPAM == nil {
			t.Error("the network has no addresses yet")
		}
	})
}

func TestDisconnect(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		m := leading(t)
		id, err := m.attach(t.Context(), "n1", wish("c1", "shop", "10.0.0.7"))
		if err != nil {
			t.Fatal(err)
		}
		disconnect := func(node string) (networks int, err error) {
			body := strings.NewReader(`{"TaskID": "` + id + `", "NetworkID": "shop"}`)
			_, err = m.serveDisconnect(t.Context(), node, httptest.NewRequest("POST", rpc.PathDisconnect, body))
			return len(m.store.View().Task(id).Networks), err
		}
		if n, _ := disconnect("n2"); n != 1 {
			t.Error("another node took the network away")
		}
		if n, err := disconnect("n1"); n != 0 || err != nil {
			t.Fatalf("%d networks, %v", n, err)
		}
		// A task that joins the container gets the address, and leaves the first task alone.
		if _, err := m.attach(t.Context(), "n1", wish("c1/shop", "shop", "10.0.0.7")); err != nil {
			t.Error(err)
		}
		if task := m.store.View().Task(id); task.DesiredState != swarm.TaskStateRunning {
			t.Errorf("the first task is %+v", task)
		}
	})
}
