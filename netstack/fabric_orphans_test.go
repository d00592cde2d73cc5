package netstack

import (
	"io"
	"net/netip"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// When a process is killed, the kernel closes its sockets. The peer must not take that for the end of the data.
func TestOnlyCloseEndsCleanly(t *testing.T) {
	killed, peer := hostPair(t)
	_ = killed.TCPConn.Close()
	wantReset(t, peer)

	closed, peer := hostPair(t)
	_, _ = closed.Write([]byte("all"))
	_ = closed.Close()
	if got, err := io.ReadAll(peer); string(got) != "all" || err != nil {
		t.Errorf("after Close, the peer reads %q, %v", got, err)
	}
}

func TestOrphans(t *testing.T) { inNamespace(t, testOrphans) }

func testOrphans(t *testing.T) {
	list := func(w *nearWorld, pairs []nearPair) {
		for _, p := range pairs {
			_ = p.task.SetKeepAlive(false) // or the task would find out by itself
			k := FlowKey{Protocol: "tcp", Client: addrPortOf(p.task.LocalAddr()), VIP: addrPortOf(p.task.RemoteAddr())}
			w.flows = append(w.flows, k)
		}
	}
	t.Run("a task that only reads learns of a crash", func(t *testing.T) {
		w := newNearWorld(t, TUN, "stack")
		pairs := w.connectBoth()
		list(w, pairs)
		w.fenced.Store(true) // the agent's resets get lost
		w.stop()
		w.testAgent = nil
		w.startAgent()
		for _, p := range pairs {
			wantReset(t, p.task)
		}
	})
	onBothPaths(t, "an earlier agent's connections stay", func(t *testing.T, w *nearWorld) {
		pairs := w.connectBoth()
		list(w, pairs)
		w.startAgent()
		polltest.Until(t, "the task has got the checks", func() bool {
			w.fabric.mu.Lock()
			defer w.fabric.mu.Unlock()
			return len(w.fabric.orphans) == 0 && w.fabric.metrics.toLinks.Load() > 0
		})
		for _, p := range pairs {
			wantPassage(t, p.task, p.client)
			wantPassage(t, p.client, p.task)
		}
	})
}

func TestMayBeOrphan(t *testing.T) {
	tabs, task := compile(egressTables()), netip.MustParseAddrPort("10.1.0.10:80")
	l := &Link{cfg: LinkConfig{NetworkID: "net1", Addrs: addrs("10.1.0.10")}}
	for peer, want := range map[string]bool{
		"203.0.113.9:80": true, "10.1.0.1:4000": true, "10.2.0.10:80": true, "10.1.0.11:80": false,
	} {
		k := FlowKey{Protocol: "tcp", Client: task, VIP: netip.MustParseAddrPort(peer)}
		if got := mayBeOrphan(tabs, l, k); got != want {
			t.Errorf("%s: got %t", peer, got)
		}
	}
}
