package worker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// errOrder is the cause that ends a step early: the task was ordered to stop.
var errOrder = errors.New("the task is to stop")

// order is what a runner has to do.
type order struct {
	task   state.AssignedTask
	stop   bool // the node is stopping, or the task is runner.late
	remove bool // the task left the assignment
}

func (o order) stops() bool {
	return o.stop || o.remove || state.Rank(o.task.Task.DesiredState) >= state.Rank(swarm.TaskStateShutdown)
}

// runner takes one task through its states.
type runner struct {
	id      string
	service string // its name when the task was created
	w       *Worker
	log     *slog.Logger
	wake    chan struct{} // capacity 1: there is a new order

	// Only the goroutine of run uses these:
	status   swarm.TaskStatus
	reasons  reason.Table // for the texts of status
	ctl      Controller
	unfreed  bool // the task ended, and its network may not be freed yet
	drained  bool // drain has finished
	removed  bool
	examined bool      // the status says whether the task has volumes
	checked  *bool     // whether the task has a health check; nil until that is needed
	hookEnd  time.Time // when a hook's time is over; zero until it may start
	restarts restarts
	turn     *turn  // nil unless the task has a place in Worker.starts, or waits for one
	ticket   uint64 // its position there; zero until it has asked for a place, and for a hook

	// Worker.mu guards these:
	waiting     string // why the task does not run since its end, until the first leader has answered
	needsLeader bool   // the node must not start it again alone
	restarted   bool   // the node has started it again without a leader
	late        bool   // and it was not running yet when one answered

	mu     sync.Mutex
	order  order
	cancel context.CancelCauseFunc // ends the current step; nil if there is none, or if it stops the task
	hurry  func(order)             // shortens the current drain; nil if there is none
}

func newRunner(w *Worker, t state.AssignedTask, known swarm.TaskStatus, stop bool) *runner {
	r := &runner{
		id:      t.Task.ID,
		service: t.Task.ServiceName,
		w:       w,
		wake:    make(chan struct{}, 1),
		order:   order{task: t, stop: stop},
		log:     w.log.With("task", t.Task.ID, "service", t.Task.ServiceName, "slot", t.Task.Slot),
		status:  t.Task.Status,
		reasons: t.Task.Reasons,
	}
	if state.Rank(known.State) >= state.Rank(r.status.State) && known.State != "" {
		r.status, r.reasons = state.UnpackReasons(known)
	}
	// An earlier process may have ended after the task, and before it removed the sandbox.
	r.unfreed = terminal(r.status.State)
	return r
}

// update replaces the order, and ends a step that is pointless now.
func (r *runner) update(o order) {
	r.mu.Lock()
	r.order = o
	if o.stops() && r.cancel != nil {
		r.cancel(errOrder)
	}
	if r.hurry != nil {
		r.hurry(o)
	}
	r.mu.Unlock()
	wakeup.Send(r.wake)
}

func (r *runner) task() state.AssignedTask {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.order.task
}

// run makes one transition after another, until ctx ends or the task is removed.
func (r *runner) run(ctx context.Context) {
	r.log.Debug("task assigned", "state", r.status.State, reason.LogFiltered)
	if known := r.task().Task.Status; r.status.State != known.State {
		r.w.report(r.id, state.PackReasons(r.status, r.reasons)) // the managers may have missed it
	}
	defer r.endTurn()

	for ctx.Err() == nil {
		r.mu.Lock()
		o := r.order
		r.mu.Unlock()

		err := r.transition(ctx, o)
		if err != nil { // a task that is held up goes to the back of the queue
			r.endTurn()
			r.ticket = 0
		}

		switch {
		case r.removed:
			return
		case errors.Is(err, errIdle):
			select {
			case <-ctx.Done():
			case <-r.wake:
			}
		case err != nil && ctx.Err() == nil && !errors.Is(err, errOrder):
			r.pause(ctx, r.w.cfg.Retry)
		}
	}
}

// pause waits before a step is repeated, or until there is a new order.
func (r *runner) pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-r.wake:
	case <-time.After(d):
	}
}

// step calls f with a context that ends when the task is ordered to stop.
func (r *runner) step(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.mu.Lock()
	if r.order.stops() {
		cancel(errOrder)
	}
	r.cancel = cancel
	t := r.order.task
	r.mu.Unlock()
	defer r.limitHook(t, cancel)()

	ctx = context.WithValue(ctx, progressKey{}, r.setMessage)
	err := f(context.WithValue(ctx, turnKey{}, r))

	r.mu.Lock()
	r.cancel = nil
	r.mu.Unlock()
	if err == nil || errors.Is(err, errFinished) {
		return err
	}
	if cause := context.Cause(ctx); errors.Is(cause, errOrder) || errors.Is(cause, errOverdue) {
		return cause
	}
	return err
}

// lastLook is how long a step of a hook may still take after the hook's timeout. It lets the node notice that the hook
// finished while the node was restarting.
const lastLook = 2 * time.Second

var errOverdue = reason.Errorf("not finished")

// limitHook cancels a hook's step at the hook's timeout. If the leader does not hear from this node, it relies on that
// limit, and starts no second run before it has passed.
func (r *runner) limitHook(t state.AssignedTask, cancel context.CancelCauseFunc) (stop func() bool) {
	isQueued := r.status.State == swarm.TaskStateReady
	if !t.Task.Hook || t.Task.DesiredState != swarm.TaskStateComplete || isQueued {
		return func() bool { return false }
	}
	limit := cmp.Or(t.Task.Timeout, state.UpdateTimeout(t.ServiceLabels))
	if r.hookEnd.IsZero() {
		r.hookEnd = r.status.Timestamp.Add(limit) // when it began to start, perhaps under an earlier agent
	}
	return time.AfterFunc(max(time.Until(r.hookEnd), lastLook), func() {
		cancel(reason.Errorf("%w after %s", errOverdue, limit))
	}).Stop
}

// controller creates the controller on first use.
func (r *runner) controller() (Controller, error) {
	if r.ctl != nil {
		return r.ctl, nil
	}
	c, err := r.w.cfg.Executor.Controller(r.task())
	if err != nil {
		return nil, err
	}
	r.ctl = c
	return c, nil
}

// set moves the task to a state, with Swarm's word for that step.
func (r *runner) set(ctx context.Context, to swarm.TaskState, step string) {
	r.setWithError(ctx, to, step, reason.Message{})
}

// setWithError moves the task to a state. text is Swarm's word for that step, or the task's present message.
func (r *runner) setWithError(ctx context.Context, to swarm.TaskState, text string, failure reason.Message) {
	message := r.reasons.Of(text)
	st := swarm.TaskStatus{
		Timestamp:       time.Now().UTC(),
		State:           to,
		ContainerStatus: r.status.ContainerStatus,
		PortStatus:      r.lastingObservations(),
	}
	if !terminal(to) {
		st.PortStatus = r.status.PortStatus
	}
	if r.ctl != nil && state.Rank(to) > state.Rank(swarm.TaskStateReady) {
		if cs, err := r.ctl.Status(ctx); err == nil && cs != nil {
			st.ContainerStatus = cs
		}
	}
	r.status = st
	r.setMessages(message, failure)
	r.w.transitions.WithLabelValues(string(to)).Inc()
	level := slog.LevelDebug
	if !failure.Empty() {
		level = slog.LevelInfo
	}
	if r.log.Enabled(ctx, level) { // both texts may quote the task's command or its output
		what := reason.Shown(message)
		if terminal(to) && what == "started" { // as in Docker, its status keeps that message
			what = "ended"
		}
		r.log.Log(ctx, level, "task "+what, "state", to, "err", reason.Shown(failure),
			reason.LogFiltered)
	}
	r.publish()
}

// setMessages sets both texts of the status, and their reasons.
func (r *runner) setMessages(message, failure reason.Message) {
	r.status.Message = message.String()
	r.status.Err = failure.String()
	r.reasons = reason.TableOf(message, failure)
}

// publish records and reports the status.
func (r *runner) publish() { r.w.publish(r.id, state.PackReasons(r.status, r.reasons)) }

// setMessage reports the progress of the current step.
func (r *runner) setMessage(message reason.Message) {
	if r.status.Message == message.String() {
		return
	}
	failure := r.reasons.Of(r.status.Err)
	if message.DelaysStart() { // the container has started, whatever kept it from that before
		failure = reason.Message{}
	}
	r.setMessages(message, failure)
	r.publish()
}

// setError reports why the task stays in its state, or what is wrong while it runs. An empty failure clears the error.
func (r *runner) setError(failure reason.Message) {
	if r.status.Err == failure.String() {
		return
	}
	r.setMessages(r.reasons.Of(r.status.Message), failure)
	if !failure.Empty() {
		r.log.Warn("task has a problem", "state", r.status.State, "err", reason.Shown(failure),
			reason.LogFiltered)
	}
	r.publish()
}

// hurriedDrain is how long a drain may continue when the whole node stops.
const hurriedDrain = time.Second

var errDrainOver = errors.New("the time to drain is over")

// drain waits until a running task can be stopped without failed requests, at most for its grace period. It does so
// once.
func (r *runner) drain(ctx context.Context, o order) {
	mayHaveFlows := r.status.State == swarm.TaskStateRunning && len(o.task.Task.Networks) > 0
	if r.w.cfg.Drain == nil || r.drained || !mayHaveFlows {
		return
	}
	grace := state.DefaultStopGrace
	if c := o.task.Spec.ContainerSpec; c != nil && c.StopGracePeriod != nil {
		grace = *c.StopGracePeriod
	}
	drainCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	end := time.AfterFunc(grace, func() { cancel(errDrainOver) })
	defer end.Stop()
	hurried := time.AfterFunc(hurriedDrain, func() { cancel(errDrainOver) })
	hurried.Stop()
	defer hurried.Stop()
	once := false
	r.mu.Lock()
	r.hurry = func(o order) {
		switch {
		case o.remove: // the managers have deleted the task, so no node sends it new flows
			cancel(errDrainOver)
		case o.stop && !once:
			once = true
			hurried.Reset(hurriedDrain)
		}
	}
	r.hurry(r.order)
	r.mu.Unlock()

	start := time.Now()
	err := r.w.cfg.Drain(drainCtx, o.task)
	r.mu.Lock()
	r.hurry = nil
	r.mu.Unlock()
	if ctx.Err() != nil {
		return // the worker is ending; the next one drains again
	}
	r.drained = true
	if err != nil && !errors.Is(err, errDrainOver) && drainCtx.Err() == nil {
		r.log.Warn("draining a task", "err", err)
		return
	}
	r.log.Debug("task drained", "dur", time.Since(start), "err", err)
}
