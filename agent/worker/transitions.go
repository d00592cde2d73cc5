package worker

import (
	"context"
	"errors"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// errIdle: there is nothing to do until the next order.
var errIdle = errors.New("nothing to do")

func terminal(s swarm.TaskState) bool { return state.Rank(s) >= state.Rank(swarm.TaskStateComplete) }

// transition makes one transition. Its errors are errIdle, errOrder, or one after which the transition is repeated.
func (r *runner) transition(ctx context.Context, o order) error {
	if o.stops() || terminal(r.status.State) {
		r.endTurn()
	}

	switch {
	case o.remove:
		return r.remove(ctx)
	case terminal(r.status.State) && r.unfreed:
		return r.free(ctx)
	case terminal(r.status.State):
		return r.restart(ctx, o)
	case o.stops():
		return r.shutdown(ctx, o)
	}
	return r.advance(ctx, o)
}

// advance takes the task to its next state.
func (r *runner) advance(ctx context.Context, o order) error {
	ctl, err := r.controller()
	if err != nil {
		return r.fail(ctx, err)
	}
	switch r.status.State {
	case swarm.TaskStateAccepted:
		r.set(ctx, swarm.TaskStatePreparing, "preparing")
		return nil
	case swarm.TaskStatePreparing:
		return r.try(ctx, r.prepare, swarm.TaskStateReady, "prepared")
	case swarm.TaskStateReady:
		return r.release(ctx, o.task)
	case swarm.TaskStateStarting:
		return r.try(ctx, r.start, swarm.TaskStateRunning, started)
	case swarm.TaskStateRunning:
		return r.watch(ctx, ctl)
	}
	r.set(ctx, swarm.TaskStateAccepted, "accepted")
	return nil
}

// release takes a prepared task to STARTING, when nothing is in its way and its turn has come.
func (r *runner) release(ctx context.Context, t state.AssignedTask) error {
	if state.Rank(t.Task.DesiredState) <= state.Rank(swarm.TaskStateReady) {
		return errIdle
	}
	if why := whyAwaitsTakeOver(t); !why.Empty() {
		r.setError(why)
		return errIdle
	}
	if why := r.w.whyApart(&t.Task); !why.Empty() {
		r.setError(why)
		return errConflict
	}
	if id := r.w.conflicting(t); id != "" {
		r.setError(reason.Sprintf("waits until task %s has stopped, which uses the same files", id))
		return errConflict
	}
	if permit := r.w.cfg.Permit; permit != nil {
		if err := permit(ctx, t); err != nil {
			return r.fail(ctx, err)
		}
	}

	// The user starts a container that belongs to no service.
	if !t.Task.Single() && !r.joinQueue() {
		r.setError(reason.Message{})
		return r.step(ctx, r.awaitTurn) // the checks are then repeated, because the wait may be long
	}

	r.set(ctx, swarm.TaskStateStarting, "starting")
	return nil
}

func (r *runner) prepare(ctx context.Context) error {
	err := r.ctl.Prepare(ctx)
	r.endTurn()
	if err == nil {
		r.lookForVolumes(ctx)
	}
	return err
}

// try runs f as a step. If f succeeds, the task moves to the state to. Otherwise fail decides what happens.
func (r *runner) try(ctx context.Context, f func(context.Context) error, to swarm.TaskState, message string) error {
	if err := r.step(ctx, f); err != nil {
		return r.fail(ctx, err)
	}
	r.set(ctx, to, message)
	return nil
}

// watch waits until a running task ends.
func (r *runner) watch(ctx context.Context, ctl Controller) error {
	if r.status.Err != "" {
		if _, err := ctl.Status(ctx); err != nil {
			return r.fail(ctx, Temporary(err))
		}
		r.setError(reason.Message{})
	}
	return r.fail(ctx, r.step(ctx, r.wait))
}

// fail handles the error of a step: the step is repeated later, or the task ends.
func (r *runner) fail(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, errFinished):
		return r.finish(ctx)
	case errors.Is(err, errOrder) || ctx.Err() != nil:
		return errOrder
	case errors.Is(err, ErrTemporary), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		r.setError(describe(err))
		return err
	case errors.Is(err, ErrRebooted), errors.Is(err, ErrInterrupted):
		return r.end(ctx, swarm.TaskStateShutdown, "shutdown", describe(err))
	}
	to := swarm.TaskStateFailed
	if state.Rank(r.status.State) < state.Rank(swarm.TaskStateStarting) {
		to = swarm.TaskStateRejected
	}
	return r.end(ctx, to, r.status.Message, describe(err))
}

// describe returns the message for the error of a step. It adds the reason codes for this package's errors, whichever
// executor has returned them.
func describe(err error) reason.Message {
	m := reason.FromError(err)
	exit, exited := errors.AsType[*ExitError](err)
	switch {
	case errors.Is(err, ErrRebooted), errors.Is(err, ErrInterrupted):
		return m.As(reason.Interrupted)
	case errors.Is(err, ErrPreStop):
		return m.As(reason.PreStopFailed)
	case exited && exit.Error() == m.String(): // no wrapper has added words
		return exit.message()
	}
	return m
}

// end sets the last state of a task that ended by itself. Its network is freed first, because the managers give its
// addresses to other tasks as soon as they receive the state. If that fails, it is repeated after the report.
func (r *runner) end(ctx context.Context, to swarm.TaskState, message string, failure reason.Message) error {
	r.unfreed = true
	err := r.freeNetwork(ctx)
	if err != nil {
		r.log.Warn("freeing the network of an ended task", "err", err)
	}
	r.setWithError(ctx, to, message, failure)
	return nil
}

// free frees the network of an ended task, if that has failed before.
func (r *runner) free(ctx context.Context) error {
	if err := r.freeNetwork(ctx); err != nil {
		return err
	}
	if r.reasons.Of(r.status.Err).Code == reason.Severed {
		r.setError(reason.Message{})
	}
	return nil
}

func (r *runner) freeNetwork(ctx context.Context) error {
	ctl, err := r.controller()
	if err == nil {
		if err := ctl.Shutdown(ctx); err != nil && !errors.Is(err, ErrPreStop) { // the task has a graver error
			return err
		}
	}
	r.unfreed = false
	return nil
}

// shutdown stops a task that was ordered to stop.
func (r *runner) shutdown(ctx context.Context, o order) error {
	ctl, err := r.controller()
	if err != nil { // a task that cannot run here is not running
		r.set(ctx, swarm.TaskStateShutdown, "shutdown")
		return nil
	}
	if o.task.Task.Stopped {
		r.recordPorts(ctx)
	}
	r.drain(ctx, o)
	r.awaitDependents(ctx, o.task)
	if ctx.Err() != nil {
		return errOrder
	}
	err = ctl.Shutdown(ctx)
	switch {
	case err == nil:
		r.set(ctx, swarm.TaskStateShutdown, "shutdown")
	case errors.Is(err, ErrPreStop):
		r.setWithError(ctx, swarm.TaskStateShutdown, "shutdown", describe(err))
	case ctx.Err() != nil:
		return errOrder
	case r.sever(err, o):
		r.unfreed = true
		r.setWithError(ctx, swarm.TaskStateShutdown, "shutdown", severed)
	default:
		r.setError(describe(err))
		return err
	}
	return nil
}

// severed is the error of a task that counts as stopped although its container may run.
var severed = reason.Public("its container engine does not answer: the container is cut off from its networks, and " +
	"is stopped when the engine is back").As(reason.Severed)

// sever cuts a task off from its networks if it cannot be stopped, because the engine has been silent for so long that
// the node has given up on it. It reports whether the task now counts as stopped, so that it can be replaced.
func (r *runner) sever(err error, o order) bool {
	if !errors.Is(err, ErrTemporary) || !state.Severable(r.status.State, &o.task.Spec) {
		return false
	}
	return r.w.cfg.Sever != nil && r.w.cfg.Sever(r.id)
}

// remove ends a task that is no longer assigned. Its status is not reported any more.
func (r *runner) remove(ctx context.Context) error {
	ctl, err := r.controller()
	if err != nil {
		if err := r.w.cfg.Executor.Remove(ctx, r.id); err != nil {
			return err
		}
		r.removed = true
		return nil
	}
	if !terminal(r.status.State) {
		if err := ctl.Shutdown(ctx); err != nil {
			r.log.Warn("stopping a task that is no longer assigned", "err", err)
			if !errors.Is(err, ErrPreStop) {
				return err
			}
		}
		r.status.State = swarm.TaskStateShutdown
	}
	if err := ctl.Remove(ctx); err != nil {
		r.log.Warn("removing a task", "err", err)
		return err
	}
	r.removed = true
	return nil
}
