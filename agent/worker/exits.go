package worker

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxServerLook is the longest pause between two looks at a task that may yet turn out to be a server.
const maxServerLook = 10 * time.Second

// finished is Swarm's message for a task that has exited with code 0.
const finished = "finished"

// mayFinish is state.AssignedTask.MayFinish, with what the node knows and the leader may not have heard yet.
func (r *runner) mayFinish() bool {
	t := r.task()
	return t.MayFinish() && !state.ObservedOf(r.status).Served
}

// awaitsServer reports whether the task's restart or its stack's sleep depends on its turning out to be a server.
func (r *runner) awaitsServer() bool {
	t := r.task()
	holdsStackAwake := t.CanSleep && t.MayBeCommand()
	isServer := state.ObservedOf(r.status).Served
	return (t.MayFinish() || holdsStackAwake) && !isServer
}

// lookForServer records in the status that a running task is a server, if that matters.
func (r *runner) lookForServer(ctx context.Context) {
	if !r.awaitsServer() || !r.serves(ctx) {
		return
	}

	o := state.ObservedOf(r.status)
	o.Served = true
	r.status.PortStatus = o.PortStatus()
}

// serves reports whether a running task has passed a health check, or listens on a port that others can reach. Commands
// also listen on loopback, for their own helpers. After an error, the next look asks again.
func (r *runner) serves(ctx context.Context) bool {
	if checked, _ := r.hasHealthCheck(ctx); checked {
		return true // it would still be starting otherwise
	}
	if r.w.cfg.Listeners == nil || len(r.task().Task.Networks) == 0 {
		return false
	}

	all, _ := r.w.cfg.Listeners(ctx, r.id)
	return len(reachable(all)) > 0
}

// finish ends a task that has exited with code 0.
func (r *runner) finish(ctx context.Context) error {
	if r.mayFinish() {
		r.setMessages(reason.Public(finished).As(reason.RanOnce), reason.Message{})
	}
	return r.end(ctx, swarm.TaskStateComplete, finished, reason.Message{})
}

// lastingObservations returns the observations that still matter when the task has ended.
func (r *runner) lastingObservations() swarm.PortStatus {
	o := state.ObservedOf(r.status)
	lasting := state.Observed{Served: o.Served}
	if r.task().Task.Stopped {
		lasting.Listens = o.Listens
	}
	return lasting.PortStatus()
}
