package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// watch returns the state for waiting for one service. It ignores the status of the update before this deploy.
func (plan *stackPlan) watch(name string, show output.Display) *converge.Watch {
	o := converge.Options{PreviousUpdate: plan.have.services[name].UpdateStatus}
	return converge.NewWatch(plan.node, name, show, plan.have.at, o)
}

// awaitDependencies returns when the dependencies of a service have met their conditions.
func (plan *stackPlan) awaitDependencies(ctx context.Context, name string) error {
	i := slices.IndexFunc(plan.stack.Services, func(s compose.Service) bool { return s.Spec.Name == name })
	for _, d := range plan.stack.Services[i].After {
		on := plan.stack.Service(d.Service).Spec.Name
		err := plan.awaitCondition(ctx, on, d.Condition, name)
		switch {
		case err != nil && ctx.Err() != nil:
			return fmt.Errorf("%w: service %s waits for %s to %s (see `meshswarm service ps %[3]s`)",
				context.Cause(ctx), name, on, conditionWords[d.Condition])
		case err != nil && d.Required:
			return fmt.Errorf("service %s is not deployed, because it depends on %s: %w", name, on, err)
		case err != nil:
			fmt.Fprintf(plan.p.Err, "note: service %s continues without %s, which it does not require: %v\n", name, on,
				err)
		}
	}
	return nil
}

var conditionWords = map[string]string{compose.Started: "start", compose.Healthy: "be healthy",
	compose.Completed: "complete"}

func (plan *stackPlan) awaitCondition(ctx context.Context, on, condition, waits string) error {
	w := plan.watch(on, output.Silent{})
	for told := false; ; {
		met, err := w.ConditionMet(ctx, condition)
		if met || err != nil {
			return w.WithLog(ctx, err)
		}
		if !told && !plan.o.Quiet {
			fmt.Fprintf(plan.p.Out, "Waiting for service %s to %s, on which %s depends\n", on,
				conditionWords[condition], waits)
			told = true
		}
		if ctxtime.Sleep(ctx, converge.Poll) != nil {
			return ctx.Err()
		}
	}
}

// waitTimeoutError is the error when a deploy stops waiting. The swarm continues with the deploy.
type waitTimeoutError struct{ limit time.Duration }

func (e *waitTimeoutError) Error() string { return fmt.Sprintf("not all tasks run after %v", e.limit) }

// awaitServices shows the progress of all services. It returns when all have converged, or when one will not.
func (plan *stackPlan) awaitServices(ctx context.Context) error {
	tree := newStackProgress(output.NewDisplay(plan.p.Out, plan.o.Quiet))
	var waits []*converge.Watch
	for i, s := range plan.stack.Services {
		waits = append(waits, plan.watch(s.Spec.Name, tree.service(i, s.Spec.Name)))
	}
	tick := time.NewTicker(converge.Poll)
	defer tick.Stop()
	for {
		var failed []error
		open := waits[:0:0]
		for _, w := range waits {
			done, err := w.Step(ctx)
			switch {
			case ctx.Err() != nil:
			case err != nil:
				failed = append(failed, w.WithLog(ctx, err))
			case !done:
				open = append(open, w)
			default:
				converge.PrintWarnings(plan.p, w)
			}
		}
		if ctx.Err() != nil {
			tree.base.Close()
			if late := (*waitTimeoutError)(nil); errors.As(context.Cause(ctx), &late) {
				names := make([]string, len(waits))
				for i, w := range waits {
					names[i] = w.Service
				}
				return fmt.Errorf("%w: %s (see `meshswarm stack ps %s`)", late, strings.Join(names, ", "),
					plan.stack.Name)
			}
			fmt.Fprintf(plan.p.Out, "Operation continuing in background.\nUse `meshswarm stack ps %s` to check "+
				"progress.\n", plan.stack.Name)
			return nil
		}
		waits = open
		tree.base.Flush()
		if len(failed) > 0 || len(waits) == 0 {
			tree.base.Close()
			return errors.Join(failed...)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}
