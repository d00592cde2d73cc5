package stack

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// switchTimeout is how long `stack stop` and `stack start` wait by default.
const switchTimeout = 10 * time.Minute

// switching is one run of `stack stop` or `stack start`.
type switching struct {
	p             *command.Program
	node          *client.Client
	stack         string
	detach, quiet bool
	timeout       time.Duration
}

func (w *switching) flags() []cli.Flag {
	w.timeout = switchTimeout
	return []cli.Flag{
		flags.Bool(&w.detach, "detach,d", "Do not wait for the tasks"),
		flags.Bool(&w.quiet, "quiet,q", "Print no progress"),
		flags.Duration(&w.timeout, "wait-timeout", "How long to wait before exiting with an error; 0 for no limit"),
	}
}

// action returns the action of a command that calls do within the timeout.
func (w *switching) action(do func(context.Context) error) cli.ActionFunc {
	return w.p.OnNode(0, func(c *cli.Context, node *client.Client) (err error) {
		w.node = node
		if w.stack, err = stackName(c); err != nil {
			return err
		}
		ctx := c.Context
		if w.timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeoutCause(ctx, w.timeout, fmt.Errorf("not done after %v", w.timeout))
			defer cancel()
		}
		return do(ctx)
	})
}

func stopCommand(p *command.Program) *cli.Command {
	w := &switching{p: p}
	var force bool
	return &cli.Command{
		Name: "stop", Usage: "Stop all services and jobs of a stack, and keep everything else", ArgsUsage: "STACK",
		Description: "Services stop before those that they depend on. Volumes, replica counts, ports, sites and the " +
			"history stay.\nA deploy in progress ends first. `stack start`, a deploy or a rollback starts the stack " +
			"again.",
		Flags: slices.Insert(w.flags(), 1, flags.Bool(&force, "force,f",
			"Interrupt a deploy or a pre_start hook, and give up unnamed volumes that are not kept")),
		Action: w.action(func(ctx context.Context) error { return w.stop(ctx, force) }),
	}
}

func (w *switching) stop(ctx context.Context, force bool) error {
	if err := w.requestStop(ctx, force); err != nil || w.detach {
		return err
	}
	var warnings []string
	err := w.watch(ctx, "stop", func(s *swarm.Service, tasks []swarm.Task) (progress, error) {
		if s.Spec.Labels[state.LabelStackState] != state.StackStopped {
			return progress{}, fmt.Errorf("stack %s has been started again meanwhile", w.stack)
		}
		p, unconfirmed := stopProgress(tasks)
		warning := fmt.Sprintf("warning: a task of service %s is on a node that is down, and stops when that node "+
			"returns", s.Spec.Name)
		if unconfirmed && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}
		return p, nil
	})
	w.p.Warn(warnings)
	if err == nil && !w.quiet {
		fmt.Fprintf(w.p.Out, "Stack %s is stopped. `meshswarm stack start %[1]s` starts it again.\n", w.stack)
	}
	return err
}

// requestStop waits until the leader has accepted the stop, which it does not while a deploy or a hook is in progress.
func (w *switching) requestStop(ctx context.Context, force bool) error {
	told := false
	for pause := 0; ; pause++ {
		err := api.New(w.node).StopStack(ctx, w.stack, force)
		if api.StatusOf(err) != http.StatusConflict {
			return w.explain(ctx, err)
		}
		why := strings.TrimPrefix(err.Error(), "Error response from daemon: ")
		if !told {
			told = true
			fmt.Fprintf(w.p.Err, "note: waiting, because %s; --force interrupts it\n", why)
		}
		// Each try is an entry in the audit log.
		if ctxtime.Sleep(ctx, ctxtime.Backoff{First: converge.Poll, Max: 5 * time.Second}.Pause(pause)) != nil {
			return fmt.Errorf("%w: nothing was stopped, because %s", context.Cause(ctx), why)
		}
	}
}

// explain replaces a 404 by its cause, if the stack does not exist.
func (w *switching) explain(ctx context.Context, err error) error {
	if api.StatusOf(err) != http.StatusNotFound {
		return err
	}
	services, _ := w.node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(w.stack)}) // the 404 stands
	if len(services) == 0 {
		return fmt.Errorf("nothing found in stack: %s: see `meshswarm stack ls`", w.stack)
	}
	return err
}

// progress is the state of a service that is stopping or starting.
type progress struct {
	text string
	done bool
}

// stopProgress returns how far the tasks of a stopped service are. unconfirmed is set if one is on a node that is down.
func stopProgress(tasks []swarm.Task) (_ progress, unconfirmed bool) {
	waiting, stopping := 0, 0
	for _, t := range tasks {
		switch {
		case state.Terminal(t.Status.State), isOneOff(t) && isWanted(t):
		case reason.TaskMessage(&t).Code == reason.Unreachable:
			unconfirmed = true
		case isWanted(t):
			waiting++
		default:
			stopping++
		}
	}
	switch {
	case waiting > 0:
		return progress{text: "waits for its turn"}, unconfirmed
	case stopping > 0:
		return progress{text: "stopping"}, unconfirmed
	}
	return progress{text: "stopped", done: true}, unconfirmed
}

func isOneOff(t swarm.Task) bool { return t.Labels[state.LabelHook] == state.OneOffName }

func isWanted(t swarm.Task) bool {
	return state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateComplete)
}

// watch shows a line for each service of the stack until look says that all are done. The end of ctx only ends the
// watching.
func (w *switching) watch(ctx context.Context, verb string,
	look func(*swarm.Service, []swarm.Task) (progress, error)) error {
	display := output.NewDisplay(w.p.Out, w.quiet)
	defer display.Close()
	var left []string
	heard := time.Now()
	for pause := time.Duration(0); ctxtime.Sleep(ctx, pause) == nil; pause = converge.Poll {
		services, tasks, err := w.read(ctx)
		if ctx.Err() != nil || converge.Hiccup(err, heard) {
			continue
		} else if err != nil {
			return err
		}
		if len(services) == 0 {
			return fmt.Errorf("stack %s has been removed meanwhile", w.stack)
		}

		heard = time.Now()
		left = nil
		for _, s := range services {
			p, err := look(&s, tasksOf(s, tasks))
			if err != nil {
				return err
			}
			display.Set(s.Spec.Name, output.OneLine(p.text))
			if !p.done {
				left = append(left, s.Spec.Name+" ("+output.OneLine(p.text)+")")
			}
		}
		display.Flush()
		if len(left) == 0 {
			return nil
		}
	}
	return &command.IncompleteError{
		Err: fmt.Errorf("%w: %s", context.Cause(ctx), cmp.Or(strings.Join(left, ", "), "no manager has answered")),
		Remaining: fmt.Sprintf("The leader continues the %s. `meshswarm stack ps %s` shows how far it is.", verb,
			w.stack),
	}
}

// read returns the services of the stack by name, and their tasks.
func (w *switching) read(ctx context.Context) ([]swarm.Service, []swarm.Task, error) {
	services, err := w.node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(w.stack)})
	if err != nil {
		return nil, nil, err
	}
	services = slices.DeleteFunc(services, func(s swarm.Service) bool {
		return s.Spec.Labels[state.LabelTemporary] != ""
	})
	slices.SortFunc(services, func(a, b swarm.Service) int { return strings.Compare(a.Spec.Name, b.Spec.Name) })
	tasks, err := w.node.TaskList(ctx, swarm.TaskListOptions{Filters: ofStack(w.stack)})
	return services, tasks, err
}

// The states of a stack besides the values of state.LabelStackState. A deploy of named services starts only those.
const stackStarted, stackPartlyStopped = "started", "partly stopped"

// stateOf returns the state of a stack with these services.
func stateOf(services []swarm.Service) string {
	count := map[string]int{}
	for _, s := range services {
		if s.Spec.Labels[state.LabelTemporary] == "" {
			count[s.Spec.Labels[state.LabelStackState]]++
		}
	}
	switch {
	case count[state.StackStopped] > 0 && len(count) > 1:
		return stackPartlyStopped
	case count[state.StackStopped] > 0:
		return state.StackStopped
	case count[state.StackStarting] > 0:
		return state.StackStarting
	case count[state.StackAsleep] > 0:
		return state.StackAsleep
	}
	return stackStarted
}

// noteStopped tells the user if a stack is stopped. Without the list of its services, there is no note.
func noteStopped(ctx context.Context, p *command.Program, node *client.Client, stack string) {
	services, _ := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(stack)})
	if is := stateOf(services); is == state.StackStopped || is == stackPartlyStopped {
		fmt.Fprintf(p.Err, "note: stack %s is %s; `meshswarm stack start %[1]s` starts it\n", stack, is)
	}
}
