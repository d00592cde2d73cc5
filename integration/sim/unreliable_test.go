package sim

import (
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// unreliable has the nodes whose running tasks are unknown: those that the scenario has ever made unreachable, and
// those that the managers counted as down by mistake, on a busy machine.
type unreliable struct {
	mu       sync.Mutex
	nodes    map[string]bool
	away     map[string]bool      // unreachable at present
	back     map[string]time.Time // when they were last ready again
	mistakes map[string]bool
}

func newUnreliable() *unreliable {
	return &unreliable{
		nodes: map[string]bool{}, away: map[string]bool{}, back: map[string]time.Time{}, mistakes: map[string]bool{},
	}
}

// lose records that nodes are unreachable from now on.
func (s *unreliable) lose(nodes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range nodes {
		s.nodes[id], s.away[id] = true, true
	}
}

// regain records that lost nodes are ready again, so that it is a mistake to give them up once more.
func (s *unreliable) regain(nodes map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range nodes {
		s.back[id] = time.Now()
		delete(s.away, id)
	}
}

// giveUp records that the managers count a node as down. A manager that replays its log reports that late.
func (s *unreliable) giveUp(n *state.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[n.ID] = true
	if !s.away[n.ID] && !n.Down.Before(s.back[n.ID]) {
		s.mistakes[n.ID] = true
	}
}

// has reports whether a node is unreliable.
func (s *unreliable) has(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nodes[node]
}

// falselyDown returns the number of nodes that the managers counted as down by mistake.
func (s *unreliable) falselyDown() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mistakes)
}

// explains reports whether an overlap exists only because of unreliable nodes.
func (s *unreliable) explains(o overlap) bool {
	n := 0
	for _, id := range o.Nodes {
		if !s.has(id) {
			n++
		}
	}
	return n <= o.Allowed
}
