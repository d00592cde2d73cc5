package site

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

func TestServerWithoutRequestsRests(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		var looks atomic.Int64
		var lost atomic.Bool
		n.cfg.Reachable = func(netip.Addr) bool {
			looks.Add(1)
			return !lost.Load()
		}
		n.sites("web", "a.test:80,http")
		n.task("web", "near", says("near"))
		n.task("web", "far", says("far"))
		far := n.a.Endpoints["far"]
		far.NodeID = "other"
		n.a.Endpoints["far"] = far
		n.a.Nodes = map[string]state.AssignedNode{
			"other": {Mesh: state.MeshIdentity{Addr: netip.MustParseAddr("100.127.0.2")}},
		}
		n.Assign(n.a)
		looksIn := func(d time.Duration) int64 {
			looks.Store(0)
			<-time.After(d)
			return looks.Load()
		}
		for range 2 {
			for range 20 {
				n.do("GET", "http://a.test/", nil)
			}
			if got := looksIn(time.Second); got < 3 {
				t.Errorf("%d looks in the second after a request", got)
			}
			<-time.After(restAfter)
			if got := looksIn(time.Hour); got > 0 {
				t.Errorf("%d looks in an hour without requests", got)
			}
		}
		lost.Store(true)
		for k, task := range n.routes.Load().tasks {
			task.mu.Lock()
			idle := len(task.idle)
			task.mu.Unlock()
			if idle > 0 {
				t.Errorf("task %s has idle connections", k.id)
			}
			n.countRequest(n.routes.Load())
			if got := task.look(time.Now(), 0).unreachable; got != k.node.IsValid() {
				t.Errorf("for the first request after a rest, task %s is unreachable: %t", k.id, got)
			}
		}
	})
}
