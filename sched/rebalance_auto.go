package sched

import (
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// imbalanceTime is how long the spread must be uneven before the leader rebalances a service (state.RebalanceAuto).
const imbalanceTime = 30 * time.Second

// imbalance is the state of automatic rebalancing.
type imbalance struct {
	since time.Time // since when the spread is uneven; zero if it is even
	next  time.Time // the earliest time of the next check
}

// rebalancesItself reports whether the service is rebalanced automatically.
func rebalancesItself(s *state.Service) bool {
	return s != nil && s.Spec.Labels[state.LabelRebalance] == state.RebalanceAuto
}

// level starts an automatic rebalance when the spread of a service has been uneven for a while. All its tasks must run
// on ready nodes; otherwise other changes come first.
func (o *orchestrator) level(s *serviceInfo) {
	if !rebalancesItself(s.service) {
		return
	}
	b := o.b
	changing := s.rollout != nil || s.service.Rebalance != nil || s.service.PreStart != nil
	if changing || paused(s.service) || len(s.stale) > 0 {
		s.imbalance.since = time.Time{}
		return
	}
	if s.imbalance.next.After(b.now) {
		b.wakeAt(s.id, s.imbalance.next)
		return
	}
	s.imbalance.next = b.now.Add(imbalanceTime)
	if !b.allRunning(s) {
		s.imbalance.since = time.Time{}
		b.wakeAt(s.id, s.imbalance.next)
		return
	}
	moves := b.planRebalance(s)
	switch {
	case len(moves) == 0:
		s.imbalance.since = time.Time{}
	case s.imbalance.since.IsZero():
		s.imbalance.since = b.now
		b.wakeAt(s.id, s.imbalance.next)
	case b.now.Sub(s.imbalance.since) >= imbalanceTime:
		s.imbalance.since = time.Time{}
		c := *s.service
		c.Rebalance = &state.Rebalance{Requested: b.now}
		for _, m := range moves {
			c.Rebalance.Tasks = append(c.Rebalance.Tasks, m.TaskID)
		}
		b.together()
		b.put(&c)
		b.wakeAt(s.id, b.now)
		o.log.Info("the spread is uneven: moving tasks", "service", s.id)
	default:
		b.wakeAt(s.id, s.imbalance.next)
	}
}

// allRunning reports whether all tasks of a service run on ready nodes.
func (b *board) allRunning(s *serviceInfo) bool {
	for p := range s.places {
		for _, t := range s.currentTasks(p) {
			n := b.nodeOfTask(t)
			onReadyNode := n != nil && n.Status.State == swarm.NodeStateReady
			if live(t) && (t.Status.State != swarm.TaskStateRunning || !onReadyNode) {
				return false
			}
		}
	}
	return true
}
