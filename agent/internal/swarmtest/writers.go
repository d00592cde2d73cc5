package swarmtest

import (
	"context"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
)

// writeEvery is how often clients write to each volume.
const writeEvery = 100 * time.Millisecond

// Writers returns the nodes on which a client could reach a running task with a volume. Each node may have clients of
// its own, so a cut network does not count, and only a dead agent or the fence does.
func (s *Swarm) Writers(volume string) []*Node { return s.writers()[volume] }

func (s *Swarm) writers() map[string][]*Node {
	writers := map[string][]*Node{}
	for _, n := range s.Nodes {
		a := n.agent.Load()
		if a == nil {
			continue
		}
		for task, volumes := range n.engine.running() {
			for _, volume := range volumes {
				if !a.volumes.Fence.Fenced(task) && !slices.Contains(writers[volume], n) {
					writers[volume] = append(writers[volume], n)
				}
			}
		}
	}
	return writers
}

// lastWrite is the last acknowledged write to a volume.
type lastWrite struct {
	content   string
	node      *Node
	failovers int // of the volume until then
}

// keepWriting writes the time to each volume that a client can reach, until ctx ends or a rule is broken.
func (s *Swarm) keepWriting(ctx context.Context) {
	writes := map[string]lastWrite{}
	for range ctxtime.Ticks(ctx, writeEvery) {
		for volume, nodes := range s.writers() {
			if len(nodes) > 1 {
				s.Errorf("volume %s has writers on %v", volume, nodes)
				return
			}
			last := writes[volume]
			next := lastWrite{time.Since(s.history.began).String(), nodes[0], s.Failovers(volume)}
			found, written := next.node.disk.write(volume, next.content)
			if !written {
				continue
			}
			writes[volume] = next
			if next.node != last.node {
				next.node.note("writes to %s, which has the write of %q", volume, found)
			}
			if found != last.content && next.failovers == last.failovers {
				s.Errorf("volume %s has gone back from %q to %q without a failover", volume, last.content, found)
				return
			}
		}
	}
}
