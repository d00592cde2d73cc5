package worker

import (
	"context"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// The node follows state.TaskOrder where no leader can: when it stops with all its tasks, and when it starts them
// again alone.

// orderPoll is how often a task looks at the tasks that it waits for.
const orderPoll = 100 * time.Millisecond

// KeepOrder announces that the node is about to stop. Until the deadline, a task gets its stop signal only after its
// dependents have ended. Call it before the leader hears of the stop, because the leader stops all tasks together.
func (w *Worker) KeepOrder(deadline time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.signalBy = deadline
}

// awaitDependents delays the stop signal as KeepOrder describes.
func (r *runner) awaitDependents(ctx context.Context, t state.AssignedTask) {
	w, dependents := r.w, t.Order.Dependents
	if len(dependents) == 0 || r.status.State != swarm.TaskStateRunning {
		return
	}

	w.mu.Lock()
	deadline, local := w.signalBy, w.runnersOfLocked(dependents...)
	w.mu.Unlock()

	stopsElsewhere := func() bool { return w.cfg.StopsElsewhere != nil && w.cfg.StopsElsewhere(dependents) }
	for time.Now().Before(deadline) && (w.anyMayRun(local) || stopsElsewhere()) {
		if ctxtime.Sleep(ctx, min(orderPoll, time.Until(deadline))) != nil {
			return
		}
	}
}

// anyMayRun reports whether one of the tasks has neither ended nor been removed.
func (w *Worker) anyMayRun(tasks []*runner) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.ContainsFunc(tasks, func(r *runner) bool {
		status, exists := w.statuses[r.id]
		return exists && !terminal(status.State)
	})
}

// awaitedDependency returns the service for which an ended task waits before the node starts it again, or "".
func (r *runner) awaitedDependency(t state.AssignedTask) string {
	if endedItself(r.status.State) {
		return ""
	}
	if r.restarts.orderEnd.IsZero() {
		r.restarts.orderEnd = time.Now().Add(state.OrderWait)
	}
	if !time.Now().Before(r.restarts.orderEnd) {
		return ""
	}

	for _, c := range t.Order.Needs {
		if r.w.isOnItsWay(c, r.status.Timestamp) {
			return c.Service
		}
	}
	return ""
}

// isOnItsWay reports whether the node is bringing back tasks of a dependency, and none meets the condition yet. A task
// that has to wait for a leader counts only if it must be healthy. ended is when the node noticed the dependent's end:
// an older status may be from before the reboot.
func (w *Worker) isOnItsWay(c state.Condition, ended time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	isRequired := c.Is == state.ConditionHealthy && !c.Optional
	isAwaited := false
	for _, r := range w.runnersOfLocked(c.Service) {
		t, stops := r.ordered()
		at := w.statuses[r.id].State
		isFresh := r.restarted || w.statuses[r.id].Timestamp.After(ended)
		switch {
		case stops || t.Task.Hook || at == swarm.TaskStateComplete:
		case isFresh && !terminal(at) && c.IsMetIn(at):
			return false
		case isRequired || !terminal(at) || (at == swarm.TaskStateShutdown && !r.needsLeader):
			isAwaited = true
		}
	}
	return isAwaited
}

func (w *Worker) runnersOfLocked(services ...string) (found []*runner) {
	for _, r := range w.runners {
		if slices.Contains(services, r.service) {
			found = append(found, r)
		}
	}
	return found
}
