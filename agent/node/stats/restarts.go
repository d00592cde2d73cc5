package stats

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// restarts counts the tasks that have ended although they should run. It follows the store's changes, because the store
// itself keeps only the last few tasks of a slot. The zero value is ready.
type restarts struct {
	mu       sync.Mutex
	services map[string]*serviceRestarts
	nodes    map[string]uint64
}

type serviceRestarts struct {
	total uint64
	// minutes has a count for each minute of the last hour in which there were restarts.
	minutes []minute
}

type minute struct {
	start time.Time
	count int
}

// restartCounts has the total restarts by service or node ID, and those of the last hour by service ID.
type restartCounts struct {
	total    map[string]uint64
	lastHour map[string]int
}

// follow counts until ctx ends. w is a watch of store.
func (r *restarts) follow(ctx context.Context, store *state.Store, w *state.Watch) {
	began := time.Now()
	for {
		commits, err := w.Next(ctx)
		if err != nil {
			w.Close()
			if !errors.Is(err, state.ErrLagged) {
				return
			}
			_, w = store.ViewAndWatch()
		}
		for _, c := range commits {
			for _, change := range c.Changes {
				if t := endedEarly(c.View, change); t != nil {
					r.add(t, c.Time, began)
				}
			}
		}
	}
}

// endedEarly returns the task that a change ends, unless the swarm has stopped it or it has done its work.
func endedEarly(v state.View, c state.Change) *state.Task {
	old, _ := c.Old.(*state.Task)
	t, _ := c.New.(*state.Task)
	if old == nil || t == nil {
		return nil
	}
	if t.Single() || t.Hook || t.Evicted {
		return nil
	}
	toldToStop := state.Rank(old.DesiredState) > state.Rank(swarm.TaskStateComplete)
	if state.Terminal(old.Status.State) || toldToStop {
		return nil
	}
	switch t.Status.State {
	case swarm.TaskStateFailed, swarm.TaskStateRejected:
		return t
	case swarm.TaskStateComplete:
		s := v.Service(t.ServiceID)
		if s == nil || s.JobStatus != nil || t.RanOnce() {
			return nil
		}
		if p := s.Spec.TaskTemplate.RestartPolicy; p == nil || p.Condition == "" ||
			p.Condition == swarm.RestartPolicyConditionAny {
			return t
		}
	}
	return nil
}

// add counts a task that ended at the time at. If that is well before began, the manager is replaying its Raft log, and
// the task counts only for the last hour, not for the totals.
func (r *restarts) add(t *state.Task, at, began time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.services == nil {
		r.services, r.nodes = map[string]*serviceRestarts{}, map[string]uint64{}
	}
	s := r.services[t.ServiceID]
	if s == nil {
		s = &serviceRestarts{}
		r.services[t.ServiceID] = s
	}
	if at.IsZero() {
		at = time.Now()
	}
	if began.Sub(at) < time.Minute { // the time is by the leader's clock
		s.total++
		r.nodes[t.NodeID]++
	}
	start := at.Truncate(time.Minute)
	if n := len(s.minutes); n == 0 || !s.minutes[n-1].start.Equal(start) {
		s.minutes = append(s.minutes, minute{start: start})
	}
	s.minutes[len(s.minutes)-1].count++
}

// counts returns the counts, and forgets the services and nodes that the store does not have.
func (r *restarts) counts(store *state.Store, now time.Time) restartCounts {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := store.View() // at least as new as all that was counted
	out := restartCounts{total: map[string]uint64{}, lastHour: map[string]int{}}
	for id, s := range r.services {
		if v.Service(id) == nil {
			delete(r.services, id)
			continue
		}
		s.minutes = slices.DeleteFunc(s.minutes, func(m minute) bool { return now.Sub(m.start) > time.Hour })
		out.total[id] = s.total
		for _, m := range s.minutes {
			out.lastHour[id] += m.count
		}
	}
	for id, n := range r.nodes {
		if v.Node(id) == nil {
			delete(r.nodes, id)
		} else {
			out.total[id] = n
		}
	}
	return out
}
