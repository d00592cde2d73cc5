package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func startCommand(p *command.Program) *cli.Command {
	w := &switching{p: p}
	return &cli.Command{
		Name: "start", Usage: "Start a stopped stack again, or wake a sleeping one", ArgsUsage: "STACK",
		Description: "Services start in the order of depends_on. Jobs, one-shot services and hooks that have " +
			"finished do not run again,\nand scheduled jobs skip the runs that they have missed.",
		Flags:  w.flags(),
		Action: w.action(w.start),
	}
}

func (w *switching) start(ctx context.Context) error {
	_, tasks, err := w.read(ctx)
	if err != nil {
		return err
	}
	if err := api.New(w.node).StartStack(ctx, w.stack); err != nil {
		return w.explain(ctx, err)
	}
	if w.detach {
		return nil
	}
	starts := newStartWatch(tasks)
	err = w.watch(ctx, "start", func(s *swarm.Service, tasks []swarm.Task) (progress, error) {
		if s.Spec.Labels[state.LabelStackState] == state.StackStopped {
			return progress{}, fmt.Errorf("stack %s has been stopped again meanwhile", w.stack)
		}
		if failed := starts.failure(s, tasks); failed != nil {
			return progress{}, w.failure(ctx, s, *failed)
		}
		return starts.progress(s, tasks, time.Now()), nil
	})
	if err != nil {
		return err
	}
	if err := starts.leftFailed(); err != nil {
		return &command.IncompleteError{Err: err, Remaining: "The stack's other services are running."}
	}
	if !w.quiet {
		fmt.Fprintln(w.p.Out, starts.outcome(w.stack))
	}
	return nil
}

func (w *switching) failure(ctx context.Context, s *swarm.Service, t swarm.Task) error {
	text := fmt.Sprintf("service %s does not start: %s", s.Spec.Name, deploy.Reason(&t))
	if lines := converge.LastLines(ctx, w.node, t); len(lines) > 0 {
		text += "\nIts last lines:\n  | " + strings.Join(lines, "\n  | ")
	}
	return &command.IncompleteError{
		Err: errors.New(text),
		Remaining: fmt.Sprintf("The stack stays started: the service is tried again as its restart policy says, and "+
			"those that need it wait. See `meshswarm stack ps %s`.", w.stack),
	}
}

// startWatch judges the services of a stack that starts.
type startWatch struct {
	// earlier has the IDs of the tasks from before the start.
	earlier map[string]bool
	// runningSince is when each new task was first seen running, by its ID.
	runningSince map[string]time.Time
	// givenUp names the services with a task that had failed for good before the start.
	givenUp []string
	// isAsleep is set if the stack slept at the last look. Its idle time may be shorter than the watch.
	isAsleep bool
}

func newStartWatch(tasks []swarm.Task) *startWatch {
	w := &startWatch{earlier: map[string]bool{}, runningSince: map[string]time.Time{}}
	for _, t := range tasks {
		w.earlier[t.ID] = true
	}
	return w
}

// outcome returns the last line of a start that has succeeded.
func (w *startWatch) outcome(stack string) string {
	if w.isAsleep {
		return fmt.Sprintf("Stack %s has started, and is asleep again.", stack)
	}
	return fmt.Sprintf("Stack %s is running.", stack)
}

// leftFailed returns an error that names the services which the start has not brought back, or nil.
func (w *startWatch) leftFailed() error {
	var all []error
	for _, name := range w.givenUp {
		all = append(all, fmt.Errorf("service %s had failed before, and its restart policy does not try again: "+
			"`meshswarm service restart %[1]s` does", name))
	}
	return errors.Join(all...)
}

func hasFailed(t swarm.Task) bool {
	return t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
}

// failure returns the last task of a slot or node whose new tasks have failed too often, or of a hook that has failed
// for good. It returns nil if there is none.
func (w *startWatch) failure(s *swarm.Service, tasks []swarm.Task) *swarm.Task {
	if state.Scheduled(&s.Spec) {
		return nil
	}
	slices.SortStableFunc(tasks, func(a, b swarm.Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
	failures := map[state.Place]int{}
	for i, t := range tasks {
		if w.earlier[t.ID] || !hasFailed(t) || isOneOff(t) {
			continue
		}
		if state.IsHook(&t) {
			if reason.UpdateMessage(s).Code != reason.HookRuns && isLastHook(t, tasks) {
				return &tasks[i]
			}
			continue
		}
		place := state.PlaceOf(t.Slot, t.NodeID)
		failures[place]++
		if failures[place] >= deploy.Attempts(&s.Spec, &t) {
			return &tasks[i]
		}
	}
	return nil
}

// isLastHook reports whether no pre_start hook was created after t.
func isLastHook(t swarm.Task, tasks []swarm.Task) bool {
	return !slices.ContainsFunc(tasks, func(o swarm.Task) bool {
		return state.IsHook(&o) && !isOneOff(o) && o.CreatedAt.After(t.CreatedAt)
	})
}

// progress returns how far a service is. A new task has to keep running for a while. Jobs are not waited for.
func (w *startWatch) progress(s *swarm.Service, tasks []swarm.Task, now time.Time) progress {
	w.isAsleep = s.Spec.Labels[state.LabelStackState] == state.StackAsleep

	switch {
	case s.Spec.Labels[state.LabelStackState] == state.StackStarting:
		return progress{text: "waits for its dependencies"}
	case w.isAsleep: // only a stack that works falls asleep
		return progress{text: "asleep again", done: true}
	case state.Scheduled(&s.Spec):
		return progress{text: "waits for its next run", done: true}
	case state.ModeOf(s.Spec.Mode).Job():
		return progress{text: "started", done: true}
	case reason.UpdateMessage(s).Code == reason.HookRuns:
		return progress{text: state.PreStartRuns}
	}
	running, wanted := 0, 0
	isStable := true
	why := "starting"
	var newest swarm.Task
	for _, t := range tasks {
		if state.IsHook(&t) {
			continue
		}
		if t.CreatedAt.After(newest.CreatedAt) {
			newest = t
		}
		if !isWanted(t) {
			continue
		}
		wanted++
		if t.Status.State != swarm.TaskStateRunning {
			why = cmp.Or(t.Status.Err, converge.Preparation(t), why)
			continue
		}
		running++
		isStable = w.isStable(s, t, now) && isStable
	}
	switch {
	case wanted == 0 && newest.Status.State == swarm.TaskStateComplete, w.hasExited(s, tasks):
		return progress{text: "has completed", done: true}
	case wanted == 0 && hasFailed(newest) && newest.DesiredState == swarm.TaskStateShutdown,
		running == wanted && isStable && lacksFailedReplica(s, tasks, wanted):
		if !slices.Contains(w.givenUp, s.Spec.Name) {
			w.givenUp = append(w.givenUp, s.Spec.Name)
		}
		return progress{text: "had failed before", done: true}
	case running == wanted && isStable:
		why = "running"
	case running == wanted:
		why = "checking that they keep running"
	}
	return progress{text: fmt.Sprintf("%d out of %d tasks, %s", running, wanted, why),
		done: running == wanted && isStable}
}

// lacksFailedReplica reports whether a service wants fewer tasks than it has replicas, because one has failed for good.
func lacksFailedReplica(s *swarm.Service, tasks []swarm.Task, wanted int) bool {
	replicas := pointer.Value(pointer.Value(s.Spec.Mode.Replicated).Replicas)
	return wanted < int(replicas) && slices.ContainsFunc(tasks, func(t swarm.Task) bool {
		isReplaced := slices.ContainsFunc(tasks, func(o swarm.Task) bool {
			return o.Slot == t.Slot && o.CreatedAt.After(t.CreatedAt)
		})
		return hasFailed(t) && t.DesiredState == swarm.TaskStateShutdown && !state.IsHook(&t) && !isReplaced
	})
}

// hasExited reports whether a new task has exited with code 0, in a service for which that is no failure.
func (w *startWatch) hasExited(s *swarm.Service, tasks []swarm.Task) bool {
	return state.MayExit(&s.Spec) && slices.ContainsFunc(tasks, func(t swarm.Task) bool {
		return !w.earlier[t.ID] && !state.IsHook(&t) && t.Status.State == swarm.TaskStateComplete
	})
}

// isStable reports whether a running task is from before the start, or has run for its service's monitoring period.
func (w *startWatch) isStable(s *swarm.Service, t swarm.Task, now time.Time) bool {
	if _, seen := w.runningSince[t.ID]; !seen {
		w.runningSince[t.ID] = now
	}
	monitor := cmp.Or(pointer.Value(s.Spec.UpdateConfig).Monitor, state.DefaultMonitor)
	return w.earlier[t.ID] || now.Sub(w.runningSince[t.ID]) >= min(monitor, state.DefaultMonitor)
}
