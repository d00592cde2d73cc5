package converge

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// Poll is the time between two polls of a service. It grows up to longestPoll if polls are slow.
	Poll        = 200 * time.Millisecond
	longestPoll = 2 * time.Second
	// stopPoll replaces Poll while tasks are stopping, and all others run. The wait may end with their stop.
	stopPoll = 50 * time.Millisecond
	maxBars  = 20
)

// Options says what a command waits for.
type Options struct {
	Quiet bool
	// Rollback is set if the user requested a rollback, so that a completed rollback is a success.
	Rollback bool
	// Scale is set if only the number of tasks has changed, so that the failed hook of an earlier update is no error.
	Scale bool
	// Replicas is the number that the user has asked for, if any. OwnSpec is set if the user has asked for the tasks'
	// spec. The wait fails if somebody else changes that.
	Replicas *uint64
	OwnSpec  bool
	// Moves are the tasks that a rebalance moves to other nodes. PreviousUpdate is the status of the update before this
	// one.
	Moves          []state.Move
	PreviousUpdate *swarm.UpdateStatus
	// Serving, unless it is nil, is called once when all tasks run, and may add lines to the display.
	Serving func(output.Display)
}

// Wait shows the progress of a service's tasks. It returns when all of them have run for the monitoring period,
// when the update or the job has ended, or with an error when the service will not converge. Ctrl-C (or SIGTERM) ends
// the wait, not the update. A wait that ends before the outcome is known returns a *command.IncompleteError.
func Wait(ctx context.Context, p *command.Program, node *client.Client, service string, what Options) error {
	w := NewWatch(node, service, output.NewDisplay(p.Out, what.Quiet), time.Now(), what)
	heard := time.Now()
	for {
		asked := time.Now()
		done, err := w.Step(ctx)
		if err == nil {
			heard = time.Now()
		} else if Hiccup(err, heard) {
			done, err = false, nil
		}
		if (err != nil || done) && ctx.Err() == nil {
			w.show.Close()
			PrintWarnings(p, w)
			if w.Failed != nil && state.IsHook(w.Failed) {
				return w.WithLog(ctx, err)
			}
			return err
		}
		if ctxtime.Sleep(ctx, w.pauseAfter(time.Since(asked))) != nil {
			w.show.Close()
			return w.unfinished(context.Cause(ctx))
		}
	}
}

// pauseAfter returns the pause after a poll that took so long. A service with thousands of ports takes megabytes, and
// its polls must leave the manager time for other work.
func (w *Watch) pauseAfter(took time.Duration) time.Duration {
	if w.awaitsStops && took < Poll {
		return stopPoll
	}
	return max(Poll, min(2*took, longestPoll))
}

// PrintWarnings prints the problems of tasks that run anyway.
func PrintWarnings(p *command.Program, w *Watch) {
	for _, c := range w.warnings {
		fmt.Fprintln(p.Err, "warning:", c)
	}
}

// Watch is the state of waiting for one service.
type Watch struct {
	Options
	node    *client.Client
	Service string
	show    output.Display
	began   time.Time
	since   time.Time // when the change began: earlier failures are not its fault

	lines       map[state.Place]int // the number of a slot's line
	before      map[string]bool
	failures    map[string]swarm.Task // since began, by ID: the swarm's history may be shorter
	convergedAt time.Time
	// updated is set once an update was in progress, so that its end is also the end of the wait.
	updated bool
	// awaitsStops is set while all wanted tasks run, and others are still stopping.
	awaitsStops bool
	// retried is the last failure of a hook that is tried again: its task's ID, and the text for it.
	retried [2]string
	// hooked is set while the update waits for a hook.
	hooked bool
	// rollbackReason is the swarm's message when it began to roll back.
	rollbackReason reason.Message
	// warnings are problems of tasks that run anyway, such as a published port that their node cannot open.
	warnings []string
	// Failed is the task that the returned error is about.
	Failed *swarm.Task
	// first is the service's spec at the first poll.
	first *swarm.ServiceSpec
	// advanced is when the wait has last come closer to its end. mostRunning is the most tasks that have run at once.
	advanced    time.Time
	mostRunning int
}

// NewWatch begins to wait for a service whose change began at since.
func NewWatch(node *client.Client, service string, show output.Display, since time.Time, o Options) *Watch {
	return &Watch{Options: o, node: node, Service: service, show: show, began: time.Now(), since: since,
		advanced: time.Now()}
}

// snapshot is the service's state at one poll.
type snapshot struct {
	service swarm.Service
	status  *swarm.UpdateStatus // nil if there is no update, or only an earlier one
	// earlier is set if tasks run the previous spec, because the hook of the last update has failed.
	earlier bool
	// tasks are those of the service's current spec, and of a job's current iteration.
	tasks []swarm.Task
	nodes map[string]swarm.Node
	// running counts the tasks that run (or, for a job, have completed), out of wanted.
	running, wanted int
}

// Step polls once. done means that the service has converged and is stable, or that there is nothing to wait for.
func (w *Watch) Step(ctx context.Context) (done bool, err error) {
	var s snapshot
	if s.service, _, err = w.node.ServiceInspectWithRaw(ctx, w.Service, swarm.ServiceInspectOptions{}); err != nil {
		return false, err
	}
	if err := w.superseded(&s.service); err != nil {
		return false, err
	}

	switch s.service.Spec.Labels[state.LabelStackState] {
	case state.StackStopped:
		w.show.Set("stack", "is stopped; the change applies when it starts")
		return true, nil
	case state.StackAsleep: // the change has woken the stack, which falls asleep only when all is well
		w.show.Set("stack", "is asleep")
		return true, nil
	case state.StackStarting:
		w.show.Set("stack", "is starting; the service waits for its dependencies")
		w.show.Flush()
		return false, w.overdue(&s, "it waits for its dependencies")
	}
	s.status = w.currentUpdate(s.service.UpdateStatus)
	hookFailed := s.updateIs(swarm.UpdateStatePaused) && s.updateMessage().Code == reason.HookFailed
	if w.Scale && hookFailed && s.service.PreviousSpec != nil {
		s.status, s.earlier = nil, true
	}
	if done, err := w.updateStatus(ctx, &s); done || err != nil {
		return done, err
	}
	if state.Scheduled(&s.service.Spec) {
		w.show.Set("job", "waits for its next run")
		return true, nil
	}
	if w.showHook(ctx, &s) {
		w.advanced = time.Now() // the swarm limits a hook's time
		return false, nil
	}
	if err := w.readTasks(ctx, &s); err != nil {
		return false, err
	}
	if isJob(s.service) {
		if w.updateJobLines(&s) {
			w.show.Set("", "job complete")
			return true, nil
		}
		if s.isNowhere() {
			return w.noNodes(&s)
		}
		return false, cmp.Or(w.persistentFailure(&s), w.stuck(&s))
	}
	w.updateLines(&s)
	if s.earlier {
		w.warnings = append(w.warnings, "all tasks run the previous version: "+s.service.UpdateStatus.Message)
	}
	if s.isNowhere() {
		w.show.Flush()
		return w.noNodes(&s)
	}

	done = w.stable(&s)
	w.awaitsStops = s.running == s.wanted && s.hasStoppingTask()
	w.show.Flush()
	if done || s.updateIs(swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted) {
		w.advanced = time.Now()
		return done, nil // during an update the swarm decides what counts as a failure
	}
	return false, cmp.Or(w.persistentFailure(&s), w.stuck(&s))
}

// readTasks reads the service's tasks and the nodes.
func (w *Watch) readTasks(ctx context.Context, s *snapshot) error {
	filter := filters.NewArgs(filters.Arg("service", s.service.ID))
	// a job's tasks have their iteration; _up-to-date would number their slots from 0, as the docker command expects
	if !isJob(s.service) && !s.earlier {
		filter.Add("_up-to-date", "true")
	}
	tasks, err := w.node.TaskList(ctx, swarm.TaskListOptions{Filters: filter})
	if err != nil {
		return err
	}
	for _, t := range tasks {
		job := s.service.JobStatus
		ofOtherRun := job != nil && t.JobIteration != nil && t.JobIteration.Index != job.JobIteration.Index
		if !state.IsHook(&t) && !ofOtherRun {
			s.tasks = append(s.tasks, t)
		}
	}
	if s.nodes, err = NodesByID(ctx, w.node); err != nil {
		return err
	}
	switch mode := s.service.Spec.Mode; {
	case mode.Replicated != nil:
		s.wanted = int(pointer.Value(mode.Replicated.Replicas))
	case mode.Global != nil:
		s.wanted, err = w.wantedNodes(ctx, s)
	}
	return err
}

// NodesByID lists the swarm's nodes.
func NodesByID(ctx context.Context, node *client.Client) (map[string]swarm.Node, error) {
	list, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return nil, err
	}
	nodes := make(map[string]swarm.Node, len(list))
	for _, n := range list {
		nodes[n.ID] = n
	}
	return nodes, nil
}

// wantedNodes counts the nodes where a global service is to have a task of its current spec: those that have one, and
// during an update also active nodes that still have an older one.
func (w *Watch) wantedNodes(ctx context.Context, s *snapshot) (int, error) {
	on := map[string]bool{}
	for _, t := range s.tasks {
		if live(t) && s.nodeUp(t.NodeID) {
			on[t.NodeID] = true
		}
	}
	if s.updateIs(swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted) {
		all, err := w.node.TaskList(ctx, swarm.TaskListOptions{Filters: filters.NewArgs(
			filters.Arg("service", s.service.ID), filters.Arg("desired-state", "running"))})
		if err != nil {
			return 0, err
		}
		for _, t := range all {
			if s.nodeUp(t.NodeID) && s.nodes[t.NodeID].Spec.Availability == swarm.NodeAvailabilityActive {
				on[t.NodeID] = true
			}
		}
	}
	return len(on), nil
}

func (s *snapshot) nodeUp(node string) bool {
	n, there := s.nodes[node]
	return there && n.Status.State != swarm.NodeStateDown
}

// updateIs reports whether the update is in one of these states.
func (s *snapshot) updateIs(states ...swarm.UpdateState) bool {
	for _, state := range states {
		if s.status != nil && s.status.State == state {
			return true
		}
	}
	return false
}

// currentUpdate returns the update's status, or nil if it belongs to the previous update.
func (w *Watch) currentUpdate(status *swarm.UpdateStatus) *swarm.UpdateStatus {
	old := w.PreviousUpdate
	if old == nil || status == nil {
		return status
	}
	sameStart := pointer.Value(old.StartedAt).Equal(pointer.Value(status.StartedAt))
	if sameStart && old.State == status.State {
		return nil
	}
	return status
}

// updateMessage returns the message of s.status, which is not nil.
func (s *snapshot) updateMessage() reason.Message { return reason.UpdateMessage(&s.service) }

// updateStatus ends the wait if the update has ended in another way than with all tasks running.
func (w *Watch) updateStatus(ctx context.Context, s *snapshot) (done bool, err error) {
	if s.status == nil {
		return false, nil
	}
	name, message := s.service.Spec.Name, s.updateMessage()
	switch s.status.State {
	case swarm.UpdateStateUpdating:
		w.updated = w.updated || message.Code != reason.HookRuns
	case swarm.UpdateStateCompleted:
		w.updated = true
		return w.hasEndedUnseen(ctx, s)
	case swarm.UpdateStatePaused:
		if message.Code == reason.HookFailed {
			return false, w.hookFailure(ctx, s)
		}
		return false, fmt.Errorf("service update paused: %s%s\nThe other tasks stay as they were. See `meshswarm "+
			"service ps --no-trunc %s`, then continue with another `meshswarm service update`, or roll back with "+
			"`%s`",
			message, w.lastFailure(ctx, s), name, rollbackCommand(s.service))
	case swarm.UpdateStateRollbackStarted:
		w.updated, w.hooked, w.rollbackReason = true, false, message
		w.show.Set("rollback", message.String())
	case swarm.UpdateStateRollbackCompleted:
		w.updated = true
		if !w.Rollback {
			w.askRollbackReason(ctx, s)
			return false, fmt.Errorf("service %[1]s: %[2]s%[3]s\nThe service runs as before the update. See "+
				"`meshswarm service ps --no-trunc %[1]s`",
				name, cmp.Or(w.rollbackReason, message), w.lastFailure(ctx, s))
		}
		return w.hasEndedUnseen(ctx, s)
	case swarm.UpdateStateRollbackPaused:
		return false, fmt.Errorf("service rollback paused: %s%s\nThe other tasks stay as they were. See `meshswarm "+
			"service ps --no-trunc %s`, then continue with `meshswarm service update`", message,
			w.lastFailure(ctx, s), name)
	}
	return false, nil
}

// stable reports whether all tasks have run for long enough, and shows the time that is left.
func (w *Watch) stable(s *snapshot) bool {
	working := s.updateIs(swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted)
	if working && len(w.Moves) > 0 {
		return false // all tasks run, but not yet where they should
	}
	if s.running != s.wanted {
		if !w.convergedAt.IsZero() {
			w.show.Set("verify", "Detected task failure")
			w.convergedAt = time.Time{}
		}
		return false
	}
	if w.convergedAt.IsZero() {
		w.convergedAt = time.Now()
	}
	left := monitor(s) - time.Since(w.convergedAt) - w.ranBefore(s)
	isMonitored := w.updated && !s.hasFailures() // by the update itself
	switch {
	case !working && (isMonitored || left <= 0):
		w.show.Set("verify", fmt.Sprintf("Service %s converged", s.service.ID))
		return true
	case left > 0:
		w.show.Set("verify", fmt.Sprintf("Waiting %d seconds to verify that tasks are stable...", left/time.Second+1))
		if w.Serving != nil {
			w.Serving(w.show)
			w.Serving = nil
		}
	}
	return false
}

func monitor(s *snapshot) time.Duration {
	config := s.service.Spec.UpdateConfig
	if s.updateIs(swarm.UpdateStateRollbackStarted) {
		config = s.service.Spec.RollbackConfig
	}
	return cmp.Or(pointer.Value(config).Monitor, state.DefaultMonitor)
}

// lastFailure describes the newest task that failed since the update began, as text to append to the update's message.
func (w *Watch) lastFailure(ctx context.Context, s *snapshot) string {
	if s.status.StartedAt == nil {
		return ""
	}
	tasks, err := w.node.TaskList(ctx,
		swarm.TaskListOptions{Filters: filters.NewArgs(filters.Arg("service", s.service.ID))})
	if err != nil {
		return "" // the caller's error is more important
	}
	if s.nodes, err = NodesByID(ctx, w.node); err != nil {
		return ""
	}
	var last *swarm.Task
	for i, t := range tasks {
		failed := t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
		tooSlow := state.IsHook(&t) && t.ID == cmp.Or(s.updateMessage().ID, w.rollbackReason.ID)
		ofUpdate := !t.CreatedAt.Before(*s.status.StartedAt) && t.Labels[state.LabelHook] != state.OneOffName
		isCause := ofUpdate && (failed || tooSlow)
		if isCause && (last == nil || last.CreatedAt.Before(t.CreatedAt)) {
			last = &tasks[i]
		}
	}
	if last == nil {
		return ""
	}
	w.Failed = last
	return fmt.Sprintf("\nLast failure: task %s (%s): %s", w.taskName(s, *last), last.Status.State, deploy.Reason(last))
}

func isJob(s swarm.Service) bool {
	return s.Spec.Mode.ReplicatedJob != nil || s.Spec.Mode.GlobalJob != nil
}
