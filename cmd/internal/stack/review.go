package stack

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// review refuses a plan that the leader would refuse, and prints its notes and warnings.
func (plan *stackPlan) review(ctx context.Context) error {
	if err := plan.check(ctx); err != nil {
		return err
	}

	for _, warn := range []func(context.Context) error{
		plan.sharedVolumes, plan.warnOfLeftFiles, plan.warnOfTwin, plan.warnOfNoWAL, plan.warnOfShortShutdowns,
	} {
		if err := warn(ctx); err != nil {
			return err
		}
	}

	plan.noteLeftOver()
	plan.noteClosedPaths()
	plan.explainDefaults()
	for _, loss := range plan.losses() {
		plan.p.Warn([]string{"warning: this deploy removes " + loss.what + "; to keep it, " + loss.remedy})
	}
	return nil
}

// withRefusals adds to a stack's errors what the managers would refuse, so that one run reports all.
func withRefusals(ctx context.Context, node *client.Client, stack *compose.Stack, o Options, found error) error {
	if o.deployer { // the managers refuse its images until they are resolved, and checkRights has reported the rest
		return errors.Join(found, errors.New("nothing was changed"))
	}
	silent := &command.Program{Out: io.Discard, Err: io.Discard}
	o.DryRun, o.Resolve = true, resolveNever
	plan, err := planStack(ctx, silent, node, stack, &o)
	if err == nil {
		err = plan.check(ctx)
	}
	return errors.Join(found, cmp.Or(err, errors.New("nothing was changed")))
}
