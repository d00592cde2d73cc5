package service

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

func rollbackCommand(p *command.Program) *cli.Command {
	var detach, quiet bool
	return &cli.Command{
		Name: "rollback", Usage: "Undo a service's last update", ArgsUsage: "SERVICE",
		Description: "The service returns to the configuration before its last update, according to its " +
			"--rollback-* flags.\n" +
			"A second rollback undoes the first one.",
		Flags: []cli.Flag{
			flags.Bool(&detach, "detach,d", detachUsage),
			flags.Bool(&quiet, "quiet,q", "Print no progress"),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			return rollBack(c.Context, p, node, c.Args().First(), detach, quiet)
		}),
	}
}

// rollBack asks the swarm to restore a service's previous spec, and waits for the result unless detach is set.
func rollBack(ctx context.Context, p *command.Program, node *client.Client, name string, detach, quiet bool) error {
	service, err := NamesHere(p, node).service(ctx, name)
	if err != nil {
		return err
	}
	if err := checkRollbackChanges(service); err != nil {
		return err
	}
	if err := converge.Check(ctx, node, detach); err != nil {
		return err
	}

	done, err := node.ServiceUpdate(ctx, service.ID, service.Version, service.Spec, swarm.ServiceUpdateOptions{
		Rollback: "previous",
	})
	if err != nil {
		return err
	}
	p.Warn(done.Warnings)
	fmt.Fprintln(p.Out, name)
	if detach {
		return nil
	}
	what := converge.Options{Change: api.AfterRollback, Quiet: quiet, OwnSpec: true}
	return converge.Wait(ctx, p, node, service.ID, what)
}

// checkRollbackChanges refuses the rollback of a restart, which would only start the same version once more. A restart
// that is under way or paused may be rolled back, to end it.
func checkRollbackChanges(s swarm.Service) error {
	update := pointer.Value(s.UpdateStatus).State
	if update == swarm.UpdateStateUpdating || update == swarm.UpdateStatePaused {
		return nil
	}

	if s.PreviousSpec == nil || s.PreviousSpec.TaskTemplate.ForceUpdate == s.Spec.TaskTemplate.ForceUpdate {
		return nil
	}
	before := *s.PreviousSpec
	before.TaskTemplate.ForceUpdate = s.Spec.TaskTemplate.ForceUpdate
	if !state.SameJSON(before, s.Spec) {
		return nil
	}
	remedy := "`meshswarm service update --image IMAGE " + s.Spec.Name + "` sets another"
	if stack := s.Spec.Labels[state.LabelStack]; stack != "" {
		remedy = "`meshswarm stack rollback " + stack + "` undoes the last deploy"
	}
	return fmt.Errorf("the last update of %s was a restart, so a rollback would keep its image: %s", s.Spec.Name,
		remedy)
}

// rollbackAlone refuses --rollback together with flags that change the spec.
func rollbackAlone(c *cli.Context) error {
	for _, name := range c.LocalFlagNames() {
		if !slices.Contains([]string{"rollback", "detach", "d", "quiet", "q"}, name) {
			return errors.New("other flags may not be combined with --rollback")
		}
	}
	return nil
}
