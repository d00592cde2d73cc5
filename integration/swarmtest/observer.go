package swarmtest

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// worstDelay is the slowest network on which a node still counts as reachable.
	worstDelay = 250 * time.Millisecond
	// returnTime is how long a node may take to get in touch again after its own fault.
	returnTime = 10 * time.Second
)

// observer reads each commit once, from the first manager that applies it. It writes the history, and checks that no
// healthy and reachable node is given up, and that each message has its marks.
type observer struct {
	swarm *Swarm

	mu        sync.Mutex
	index     uint64
	outages   map[string][]outage // by node ID
	failovers map[string]int      // by volume or path, including restores
}

// outage is a period in which a node had no agent, or could not reach all others. to is zero while it lasts.
type outage struct{ from, to time.Time }

// noteReachability records which nodes the leader may give up from now on.
func (s *Swarm) noteReachability() {
	for _, n := range s.Nodes {
		link, _ := n.Network.get()
		linkWorks := !link.cut && !link.stalled && link.delay <= worstDelay
		s.observer.setReachable(n.ID, n.Running() && linkWorks && !s.isParted(n))
	}
}

func (s *Swarm) isParted(n *Node) bool {
	s.network.mu.Lock()
	defer s.network.mu.Unlock()
	for _, m := range s.Managers {
		if s.network.parted[[2]*host{n.host, m.host}] {
			return true
		}
	}
	return false
}

func (o *observer) setReachable(node string, reachable bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	outages := o.outages[node]
	wasReachable := len(outages) == 0 || !outages[len(outages)-1].to.IsZero()
	switch {
	case wasReachable && !reachable:
		o.outages[node] = append(outages, outage{from: time.Now()})
	case !wasReachable && reachable:
		outages[len(outages)-1].to = time.Now()
	}
}

func (o *observer) see(commits []state.Commit) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, commit := range commits {
		if commit.View.Index() <= o.index {
			continue
		}
		o.index = commit.View.Index()
		for _, change := range commit.Changes {
			o.checkMarks(change)
			switch old := change.Old.(type) {
			case *state.Node:
				if now, exists := change.New.(*state.Node); exists {
					o.seeNodeLocked(old, now)
				}
			case *state.VolumeSet:
				if now, exists := change.New.(*state.VolumeSet); exists {
					o.seeSetLocked(old, now)
				}
			}
		}
	}
}

// checkMarks fails if a change stores a new text without marks, which a viewer could not be shown.
func (o *observer) checkMarks(change state.Change) {
	before := messagesOf(change.Old)
	for _, m := range messagesOf(change.New) {
		for part, mark := range m.Parts() {
			if mark == reason.MarkUnknown && !slices.Contains(before, m) {
				o.swarm.Errorf("the %s %s has no marks for %q", change.New.Kind(), change.New.Key(), part)
			}
		}
	}
}

// messagesOf returns the texts of an object that viewers may read. object may be nil.
func messagesOf(object state.Object) []reason.Message {
	switch x := object.(type) {
	case *state.Task:
		return []reason.Message{x.StatusMessage(), x.StatusErr()}
	case *state.Service:
		return []reason.Message{x.UpdateMessage(), x.Reasons.Of(x.RollbackCause)}
	case *state.Node:
		return []reason.Message{x.StatusMessage()}
	case *state.Deploy:
		return []reason.Message{x.Reasons.Of(x.Error)}
	case *state.VolumeSet:
		all := []reason.Message{x.Reasons.Of(x.Problem), x.Reasons.Of(x.Status.Err), x.Reasons.Of(x.Status.NoWAL)}
		for _, c := range x.Copies {
			all = append(all, x.Reasons.Of(c.Err))
		}
		for _, c := range []*state.HolderChange{x.Change, x.Last} {
			if c != nil {
				all = append(all, x.Reasons.Of(c.Err))
			}
		}
		return all
	}
	return nil
}

func (o *observer) seeNodeLocked(old, n *state.Node) {
	if old.Status.State == n.Status.State {
		return
	}
	o.swarm.Notef("store: %s is %s", n.ID, n.Status.State)
	if n.Status.State != swarm.NodeStateDown {
		return
	}
	for _, out := range o.outages[n.ID] {
		wasOver := !out.to.IsZero() && n.Down.Sub(out.to) > returnTime
		if !out.from.After(n.Down) && !wasOver {
			return
		}
	}
	o.swarm.Errorf("%s was given up, although it was healthy and reachable", n.Description.Hostname)
}

func (o *observer) seeSetLocked(old, s *state.VolumeSet) {
	if c := s.Last; c != nil && (old.Last == nil || old.Last.ID != c.ID) {
		o.swarm.Notef("store: the %s of %s has ended on %s %s", c.Kind, s.Name(), s.Holder, c.Err)
		if c.Kind != state.ChangeMove && c.Err == "" {
			for _, volume := range s.Volumes {
				o.failovers[cmp.Or(s.Paths[volume], volume)]++
			}
		}
	}
	if c := s.Change; c != nil && (old.Change == nil || old.Change.ID != c.ID) {
		o.swarm.Notef("store: a %s of %s from %s to %s begins", c.Kind, s.Name(), c.From, c.To)
	}
	if s.Problem != old.Problem && s.Problem != "" {
		o.swarm.Notef("store: %s %s", s.Name(), s.Problem)
	}
}

// Failovers returns how often a volume has continued from a snapshot.
func (s *Swarm) Failovers(volume string) int {
	s.observer.mu.Lock()
	defer s.observer.mu.Unlock()
	return s.observer.failovers[volume]
}
