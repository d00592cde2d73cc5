package sched

import (
	"log/slog"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// rebalancer plans the moves that even out the spread of a service, and requests them for services with
// state.RebalanceAuto. The updater carries them out.
type rebalancer struct {
	b         *board
	draft     *draft
	assessor  *assessor
	allocator *allocator
	log       *slog.Logger

	imbalances map[*serviceInfo]*imbalance
}

// imbalanceTime is how long the spread must be uneven before the leader rebalances a service (state.RebalanceAuto).
const imbalanceTime = 30 * time.Second

// imbalance is the state of automatic rebalancing.
type imbalance struct {
	since time.Time // since when the spread is uneven; zero if it is even
	next  time.Time // the earliest time of the next check
}

// step starts an automatic rebalance when the spread of a service has been uneven for a while. All its tasks must run
// on ready nodes; otherwise other changes come first.
func (rb *rebalancer) step(s *serviceInfo) {
	if !rebalancesItself(s.service) {
		return
	}
	b := rb.b
	spread := rb.imbalances[s]
	if spread == nil {
		spread = &imbalance{}
		rb.imbalances[s] = spread
	}
	changing := s.updating || s.service.Rebalance != nil || s.service.PreStart != nil
	if changing || paused(s.service) || len(s.stale) > 0 {
		spread.since = time.Time{}
		return
	}
	if spread.next.After(b.now) {
		b.wakeAt(s.id, spread.next)
		return
	}
	spread.next = b.now.Add(imbalanceTime)
	if !rb.allRunning(s) {
		spread.since = time.Time{}
		b.wakeAt(s.id, spread.next)
		return
	}
	moves := rb.moves(s)
	switch {
	case len(moves) == 0:
		spread.since = time.Time{}
	case spread.since.IsZero():
		spread.since = b.now
		b.wakeAt(s.id, spread.next)
	case b.now.Sub(spread.since) >= imbalanceTime:
		spread.since = time.Time{}
		c := *s.service
		c.Rebalance = &state.Rebalance{Requested: b.now}
		for _, m := range moves {
			c.Rebalance.Tasks = append(c.Rebalance.Tasks, m.TaskID)
		}
		rb.draft.together()
		rb.draft.put(&c)
		b.wakeAt(s.id, b.now)
		rb.log.Info("the spread is uneven: moving tasks", "service", s.id)
	default:
		b.wakeAt(s.id, spread.next)
	}
}

// vacate replaces a service's tasks that have the fixed address of a service, by the rules of its updates. It leaves
// them to an update or a rebalance that is due anyway.
func (rb *rebalancer) vacate(s *serviceInfo) {
	b := rb.b
	changing := s.updating || s.service.Rebalance != nil || s.service.PreStart != nil
	if changing || paused(s.service) || len(s.stale) > 0 {
		return
	}

	tasks := rb.allocator.tasksInTheWay(s)
	if len(tasks) == 0 {
		return
	}
	if !s.revision().CreatedAt.Before(b.now) { // see dropRebalance
		b.wakeAt(s.id, b.now.Add(pollInterval))
		return
	}

	c := *s.service
	c.Rebalance = &state.Rebalance{Requested: b.now, Tasks: tasks}
	rb.draft.together()
	rb.draft.put(&c)
	b.wakeAt(s.id, b.now)
	rb.log.Info("tasks have the fixed address of a service: replacing them", "service", s.id)
}

// forget drops what is known about a removed service.
func (rb *rebalancer) forget(s *serviceInfo) { delete(rb.imbalances, s) }

// allRunning reports whether all tasks of a service run on ready nodes.
func (rb *rebalancer) allRunning(s *serviceInfo) bool {
	for p := range s.places {
		for _, t := range s.currentTasks(p) {
			n := rb.b.nodeOfTask(t)
			onReadyNode := n != nil && n.Status.State == swarm.NodeStateReady
			if live(t) && (t.Status.State != swarm.TaskStateRunning || !onReadyNode) {
				return false
			}
		}
	}
	return true
}
