package dataplane

import (
	"errors"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
	"github.com/meshswarm/meshswarm/netstack"
)

// withTraffic returns a world of two nodes. A task on the first has connections to the service, whose tasks are on both
// nodes, and directly to the task on the second. This host has connections to the port that the first node publishes.
func withTraffic(t *testing.T) (*world, *streams) {
	t.Helper()
	w := newWorld(t, 2)
	client := w.client(w.nodes[0])
	w.server(w.nodes[0])
	far := w.server(w.nodes[1])
	t.Cleanup(func() {
		if !t.Failed() {
			w.awaitIdle()
		}
	})
	s := &streams{w: w}
	s.dial(client, vip, 4)
	s.dial(client, far.addr, 2)
	s.dialPublished(w.nodes[0], 2)
	return w, s
}

func nothing() {}

// TestFaults: lost, duplicated, damaged and reordered packets cost time, but no bytes.
func TestFaults(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]meshtest.Faults{
		"loss":       {Drop: 0.05},
		"reordering": {Reorder: 0.2},
		"duplicates": {Duplicate: 0.3},
		"corruption": {Corrupt: 0.05},
		"all":        {Drop: 0.01, Reorder: 0.05, Duplicate: 0.05, Corrupt: 0.01},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, s := withTraffic(t)
			f.Seed = 7
			w.net.Faults(f)
			s.round(nothing)
			s.end()
		})
	}
}

// TestRoaming: the address of a node behind a NAT that forgets its mapping changes from one datagram to the next. Its
// peers notice at its next datagram. The test sends one, because it cannot wait for a keepalive, after 25 s.
func TestRoaming(t *testing.T) {
	t.Parallel()
	w, s := withTraffic(t)
	near, far := w.tasks[1], w.tasks[2]
	// These may lose their SYN. Then they wait three seconds after each loss, which would slow every round down.
	fresh := &streams{w: w}
	for port := range uint16(3) {
		for _, moves := range []struct{ from, to *task }{{near, far}, {far, near}} {
			s.round(func() {
				n := moves.from.node
				w.net.Move(n.bind, netip.AddrPortFrom(n.at.Addr(), 40000+port))
				fresh.dial(moves.from, moves.to.addr, 1)
			})
		}
		if testing.Short() {
			break
		}
	}
	fresh.round(nothing)
	fresh.end()
	s.end()
}

// TestKeyRotation: nodes change their keys while their tasks communicate.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	w, s := withTraffic(t)
	for range 2 {
		for _, n := range w.nodes {
			s.round(func() { w.rekey(n) })
		}
	}
	s.end()
}

func (w *world) rekey(n *node) {
	w.t.Helper()
	next, err := mesh.NewKey()
	if err != nil {
		w.t.Fatal(err)
	}
	n.next = next.Public()
	w.update()
	if err := n.mesh.SetKey(next); err != nil {
		w.t.Fatal(err)
	}
	n.key, n.next = next, mesh.PublicKey{}
	w.update()
}

// TestCut: connections between tasks survive a temporary interruption between their nodes.
func TestCut(t *testing.T) {
	t.Parallel()
	w, s := withTraffic(t)
	s.round(func() {
		var lost atomic.Int64
		enough := make(chan struct{})
		w.guard(func(_, _ netip.AddrPort) bool {
			if lost.Add(1) == 40 {
				close(enough)
			}
			return true
		})
		<-enough
		w.guard(nil)
	})
	s.end()
}

// TestDeadBackend: when the tasks of a service die, its clients get an error, and other connections are not affected.
func TestDeadBackend(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2)
	client, beside := w.client(w.nodes[0]), w.server(w.nodes[1])
	beside.role = netstack.Backend{}
	near, far := w.server(w.nodes[0]), w.server(w.nodes[1])
	served, others := &streams{w: w}, &streams{w: w}
	served.dial(client, vip, 8)
	served.dialPublished(w.nodes[0], 4)
	others.dial(client, beside.addr, 2)
	others.round(func() {
		served.round(func() {
			w.kill(near)
			w.kill(far)
		})
		served.round(nothing) // some may have completed the first round
	})
	for _, k := range served.conns {
		if k.err == nil || errors.Is(k.err, errGarbled) || errors.Is(k.err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the backend died, and the connection ended with %v", k.name, k.err)
		}
	}
	others.end()
	w.awaitIdle()
}

// TestTablesChange: while the tables are replaced every 10 ms, and the service's tasks drain and return, connections
// stay open, and new ones reach a task.
func TestTablesChange(t *testing.T) {
	t.Parallel()
	w, s := withTraffic(t)
	over, changed := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(changed)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for n := 0; ; n++ {
			select {
			case <-over:
				return
			case <-tick.C:
			}
			for i, k := range w.tasks[1:] {
				k.role.Draining = i == n%3
			}
			for _, node := range w.nodes {
				node.SetTables(w.tables(node))
			}
		}
	}()
	s.round(func() {
		for range 10 {
			s.dial(w.tasks[0], vip, 1)
			s.dialPublished(w.nodes[1], 1)
		}
	})
	s.round(nothing)
	close(over)
	<-changed
	s.end()
}
