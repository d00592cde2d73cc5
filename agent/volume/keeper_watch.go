package volume

import (
	"context"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// probeEvery is how often a node that stops connects to its keepers. Tests shorten it.
var probeEvery = time.Second

// silentProbes is how many probes in a row a keeper may miss. Together they last as long as the timeout with which a
// transfer connects.
const silentProbes = 10

// keeperWatch finds the keepers that have gone while this node sends its final snapshots. When a whole swarm stops, no
// leader is left to report that, and a transfer on an open connection would wait for a minute. A keeper that is only
// slow still accepts connections.
type keeperWatch struct {
	mu sync.Mutex
	// missed counts, by node, the probes since the last one that connected. So time in which this node is frozen counts
	// against nobody.
	missed map[string]int
}

// run probes a keeper until ctx ends. The probes overlap, so that a link with a long delay passes, too.
func (w *keeperWatch) run(ctx context.Context, n *Node, keeper string) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for ctxtime.Sleep(ctx, probeEvery) == nil {
		w.mu.Lock()
		w.missed[keeper]++
		w.mu.Unlock()
		probes.Go(func() {
			if n.accepts(ctx, keeper) {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.missed[keeper] = 0
			}
		})
	}
}

func (w *keeperWatch) silent(keeper string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.missed[keeper] > silentProbes
}

// accepts reports whether another node accepts a connection.
func (n *Node) accepts(ctx context.Context, nodeID string) bool {
	addr, err := n.addrOf(nodeID)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, headerTimeout)
	defer cancel()
	conn, err := n.cfg.Dial(ctx, addr)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
