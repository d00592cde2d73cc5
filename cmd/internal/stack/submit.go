package stack

import (
	"context"
	"fmt"
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// carryOut creates what the services need, hands the deploy to the leader, and watches it as the options say.
func (plan *stackPlan) carryOut(ctx context.Context) error {
	if err := plan.renewLogins(ctx); err != nil {
		return err
	}
	if err := plan.prepare(ctx); err != nil {
		return err
	}
	for _, s := range plan.stack.Services {
		plan.fillIDs(s.Spec.TaskTemplate.ContainerSpec)
	}
	request := plan.request()
	for i, s := range request.Services {
		var err error
		if request.Listed[i].Login, err = plan.o.loginFor(s.Spec.TaskTemplate.ContainerSpec.Image); err != nil {
			return fmt.Errorf("the login for service %s: %w", s.Spec.Name, err)
		}
	}
	return plan.submit(ctx, request)
}

// prepare carries out the steps that come before those for services: networks, secrets, configs and volumes. They
// change nothing that runs.
func (plan *stackPlan) prepare(ctx context.Context) error {
	for _, step := range plan.steps {
		if step.do == doKeep && step.why != "" {
			plan.note("%s: %s", step.object(), step.why)
		}
		if step.run == nil {
			continue
		}
		if step.path == "" {
			fmt.Fprintln(plan.p.Out, deploy.Announce(step.do, step.kind, step.name))
		}
		if err := step.run(ctx); err != nil {
			return &command.IncompleteError{
				Err:       fmt.Errorf("%s %s: %w", step.do, step.object(), err),
				Remaining: "No service has been changed, and running the same command again continues from there.",
			}
		}
	}
	return nil
}

// submit has the leader carry out the deploy.
func (plan *stackPlan) submit(ctx context.Context, request api.DeployRequest) error {
	own := api.New(plan.node)
	accepted, err := own.SubmitDeploy(ctx, plan.stack.Name, request)
	status := api.StatusOf(err) // 0 if err is not an HTTP error response
	outcomeUnknown := status == 0 || status >= http.StatusInternalServerError
	if err != nil && outcomeUnknown {
		return &command.IncompleteError{Err: err, Remaining: fmt.Sprintf("The leader may have got the deploy: see "+
			"`meshswarm stack history %s`. It is safe to run the same command again.", plan.stack.Name)}
	}
	if err != nil {
		return err
	}

	watcher := own
	progress := func(ctx context.Context, from int, services bool) (api.DeployProgress, error) {
		p, err := watcher.DeployProgress(ctx, plan.stack.Name, accepted.Number, from, services)
		watcher = own
		if err == nil {
			watcher = own.HavingSeen(p)
		}
		return p, err
	}
	return plan.follow(ctx, accepted, progress)
}
