package dispatch

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"google.golang.org/grpc/test/bufconn"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

// wire connects nodes to one manager in memory, and counts the writes of each side.
type wire struct {
	*bufconn.Listener
	up, down atomic.Int64
}

func (w *wire) Accept() (net.Conn, error) {
	c, err := w.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countingConn{c, &w.down}, nil
}

func (w *wire) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	c, err := w.DialContext(ctx)
	return countingConn{c, &w.up}, err
}

type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// onVirtualClock runs a test with a leader that has the default timeouts.
func onVirtualClock(t *testing.T, test func(*testing.T, *manager)) {
	bubbletest.Test(t, func(t *testing.T) {
		f := newSwarm(t)
		f.wire = &wire{Listener: bufconn.Listen(1 << 20)}
		test(t, f.startManager("m1", func(c *Config) { c.Timeout = DefaultTimeout }).lead())
	})
}

// resize adds or removes nodes that are down, until the swarm has this many.
func (f *swarmFixture) resize(nodes int) {
	have := len(f.store.View().Nodes())
	for i := have; i < nodes; i++ {
		f.create(&state.Node{ID: fmt.Sprint("other", i), Status: swarm.NodeStatus{State: swarm.NodeStateDown}})
	}
	for i := nodes; i < have; i++ {
		f.propose(state.Op{Action: state.Delete, Object: f.store.View().Node(fmt.Sprint("other", i))})
	}
}

// The writes include HTTP/2 pings, which must not replace the heartbeats.
func TestHeartbeatsFollowSizeOfSwarm(t *testing.T) {
	onVirtualClock(t, func(t *testing.T, m *manager) {
		m.startNode("n1", m)
		m.becomes("n1", swarm.NodeStateReady)
		session := m.dispatcher.term.session("n1")
		for _, step := range []struct{ nodes, beats int }{{250, 60}, {251, 30}, {1000, 20}, {3, 60}} {
			m.resize(step.nodes)
			<-time.After(MaxSilence + time.Microsecond) // never at the moment of a heartbeat
			up, down := m.wire.up.Load(), m.wire.down.Load()
			<-time.After(60 * DefaultPeriod)
			up, down = m.wire.up.Load()-up, m.wire.down.Load()-down
			if min(up, down) < int64(step.beats) || max(up, down) > int64(step.beats+1) { // one may be a window update
				t.Errorf("%d nodes: %d writes up and %d down, want %d", step.nodes, up, down, step.beats)
			}
		}
		if m.dispatcher.term.session("n1") != session {
			t.Error("the session has ended")
		}
	})
}

// A silent node gets heartbeats until it is down, which is after the stretched timeout.
func TestSilentNodeInLargeSwarm(t *testing.T) {
	onVirtualClock(t, func(t *testing.T, m *manager) {
		m.addNode("n1", swarm.NodeRoleWorker)
		m.resize(501)
		<-time.After(time.Second)
		r, began := m.raw("n1"), time.Now()
		for last := began; r.Receive(&downMessage{}) == nil; last = time.Now() {
			if gap := time.Since(last); gap > 3*DefaultPeriod {
				t.Errorf("the leader was silent for %v", gap)
			}
		}
		if after := time.Since(began); after != 3*DefaultTimeout {
			t.Errorf("the session ended after %v", after)
		}
		m.becomes("n1", swarm.NodeStateDown)
	})
}

func TestAttemptsKeepNodeUpForAWhile(t *testing.T) {
	onVirtualClock(t, func(t *testing.T, m *manager) {
		m.addNode("n1", swarm.NodeRoleWorker)
		m.raw("n1").Close()
		began := time.Now()
		c := m.rpcClient(secretstest.Identity(t, m.authority, "n1", secrets.RoleWorker))
		for m.nodeState("n1") == swarm.NodeStateReady && time.Since(began) < 2*arrivalTime {
			s, err := c.Open(t.Context(), m.addr, rpc.PathSession)
			if err != nil {
				t.Fatal(err)
			}
			s.Close()
			<-time.After(2 * DefaultTimeout)
		}
		if after := time.Since(began); after < arrivalTime || after > arrivalTime+MaxSilence {
			t.Errorf("the node stayed up for %v", after)
		}
	})
}
