package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/state"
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
	if err := converge.Check(ctx, w.node, w.detach); err != nil {
		return err
	}
	if err := api.New(w.node).StartStack(ctx, w.stack); err != nil {
		return w.explain(ctx, err)
	}
	if w.detach {
		return nil
	}

	starts := &startWatch{switching: w, verdicts: map[string]api.Verdict{}, heard: time.Now()}
	err := w.watch(ctx, "start", func(s *swarm.Service, _ []swarm.Task) (progress, error) {
		return starts.look(ctx, s)
	})
	if err != nil {
		return err
	}

	if err := starts.leftFailed(); err != nil {
		return &command.IncompleteError{Err: err, Remaining: "The stack's other services are running."}
	}
	if !w.quiet {
		fmt.Fprintln(w.p.Out, starts.outcome())
	}
	return nil
}

// startWatch follows the leader's verdicts on the services of a stack that starts.
type startWatch struct {
	*switching
	// verdicts has the latest verdict on each service, by its name. heard is when the leader has last answered.
	verdicts map[string]api.Verdict
	heard    time.Time
}

// look returns how far a service is, or an error if it does not come back.
func (w *startWatch) look(ctx context.Context, s *swarm.Service) (progress, error) {
	last := w.verdicts[s.Spec.Name]
	v, err := api.New(w.node).Verdict(ctx, s.ID, api.AwaitedChange{Kind: api.AfterStart, Since: last.Since})
	switch {
	case ctx.Err() != nil, converge.Hiccup(err, w.heard):
		return startProgress(last), nil
	case err != nil:
		return progress{}, err
	}
	w.verdicts[s.Spec.Name] = v
	w.heard = time.Now()

	switch {
	case v.StackState == state.StackStopped:
		return progress{}, fmt.Errorf("stack %s has been stopped again meanwhile", w.stack)
	case v.Failure != nil && v.Failure.Kind != api.FailedBefore:
		return progress{}, &command.IncompleteError{
			Err: errors.New(converge.Explain(ctx, w.node, v.Failure)),
			Remaining: fmt.Sprintf("The stack stays started: the service is tried again as its restart policy says, "+
				"and those that need it wait. See `meshswarm stack ps %s`.", w.stack),
		}
	}
	return startProgress(v), nil
}

// startProgress returns the line for a verdict that does not end the start.
func startProgress(v api.Verdict) progress {
	switch {
	case v.Failure != nil:
		return progress{text: "had failed before", done: true}
	case !v.Ready, v.Scheduled:
		return progress{text: v.Text, done: v.Ready}
	case v.StackState == state.StackAsleep:
		return progress{text: "asleep again", done: true}
	case v.Job:
		return progress{text: "started", done: true}
	case v.Completed > 0 && v.Completed >= v.Wanted:
		return progress{text: "has completed", done: true}
	}
	return progress{text: fmt.Sprintf("%d out of %d tasks, running", v.Running, v.Wanted), done: true}
}

// outcome returns the last line of a start that has succeeded. A stack's idle time may be shorter than the watch.
func (w *startWatch) outcome() string {
	for _, v := range w.verdicts {
		if v.StackState == state.StackAsleep {
			return fmt.Sprintf("Stack %s has started, and is asleep again.", w.stack)
		}
	}
	return fmt.Sprintf("Stack %s is running.", w.stack)
}

// leftFailed returns an error that names the services which the start has not brought back, or nil.
func (w *startWatch) leftFailed() error {
	var all []error
	for _, name := range slices.Sorted(maps.Keys(w.verdicts)) {
		if w.verdicts[name].Failure != nil {
			all = append(all, fmt.Errorf("service %s had failed before, and its restart policy does not try again: "+
				"`meshswarm service restart %[1]s` does", name))
		}
	}
	return errors.Join(all...)
}
