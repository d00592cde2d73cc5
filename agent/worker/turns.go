package worker

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// queued is the message of a task that has waited for a place for longer than quietWait.
var queued = reason.Public("waits for its turn: its node is starting other tasks").As(reason.Queued)

// stepWords are Swarm's messages for the states in which a task can be queued.
var stepWords = map[swarm.TaskState]string{
	swarm.TaskStatePreparing: "preparing",
	swarm.TaskStateReady:     "prepared",
	swarm.TaskStateStarting:  "starting",
}

type turnKey struct{}

// AwaitTurn blocks until the task may do the work that costs memory and processor time: creating its sandbox and its
// container, or starting them. The turn lasts until EndTurn, or until the Controller's call returns. ctx is that
// call's, and so is the goroutine. The only error is the cause of ctx.
func AwaitTurn(ctx context.Context) error {
	if r, ok := ctx.Value(turnKey{}).(*runner); ok {
		return r.awaitTurn(ctx)
	}
	return nil
}

// EndTurn lets the next task begin, because this one only waits from here on. Controller.Start calls it as soon as the
// container runs.
func EndTurn(ctx context.Context) {
	if r, ok := ctx.Value(turnKey{}).(*runner); ok {
		r.endTurn()
	}
}

// joinQueue requests a place unless the task has done so, and reports whether its turn has begun.
//
// A task keeps its ticket from one step to the next, so that it starts before later ones are prepared. Hooks and
// one-off commands go first, because their timeouts are running.
func (r *runner) joinQueue() bool {
	if r.turn != nil {
		return r.turn.hasBegun()
	}

	if r.ticket == 0 && !r.task().Task.Hook {
		r.ticket = r.w.starts.newTicket()
	}
	r.turn = r.w.starts.join(r.ticket)
	return r.turn.hasBegun()
}

func (r *runner) awaitTurn(ctx context.Context) error {
	r.joinQueue()

	for quiet := time.After(quietWait); ; {
		select {
		case <-quiet:
			r.setMessage(queued)
		case <-r.turn.begun:
			r.leaveQueued()
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// leaveQueued reports that the task's wait is over, if its status has said that it waits. The time in its state counts
// from now.
func (r *runner) leaveQueued() {
	if r.status.Message == queued.String() {
		r.status.Timestamp = time.Now().UTC()
		r.setMessage(r.reasons.Of(stepWords[r.status.State]))
	}
}

func (r *runner) endTurn() {
	if r.turn != nil {
		r.w.starts.leave(r.turn)
		r.turn = nil
	}
}
