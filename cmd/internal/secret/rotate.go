package secret

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
)

func rotateCommand(p *command.Program, k *Kind) *cli.Command {
	var detach, quiet bool
	return &cli.Command{
		Name: "rotate", Usage: "Replace the content of a " + k.Name + " in all services that use it",
		ArgsUsage: "NAME FILE|-",
		Description: "The new content takes over the name, and every service that uses the " + k.Name +
			" gets it in a rolling update, according\n" +
			"to its --update-* flags. If one of these updates fails, all services return to the old content, which " +
			"gets its name back.\n" +
			"Otherwise the old version remains, under another name, as long as `service rollback` could need it.",
		Flags: []cli.Flag{
			flags.Bool(&detach, "detach,d", "Do not wait until the services are updated"),
			flags.Bool(&quiet, "quiet,q", "Print no progress"),
		},
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 2); err != nil {
				return err
			}
			data, err := readContent(p, k, c.Args().Get(1))
			if err != nil {
				return err
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			if err := converge.Check(c.Context, node, detach); err != nil {
				return err
			}

			names := []string{c.Args().First()}
			isVersioned := hasVersions(c.Context, node, k, names[0])
			if isVersioned {
				if names, err = versionsToRotate(c.Context, node, k, names[0]); err != nil {
					return err
				}
			}

			for _, name := range names {
				made, err := api.New(node).Rotate(c.Context, state.Kind(k.Name), name, data)
				if err != nil {
					return err
				}
				fmt.Fprintln(p.Out, made.ID)
				if detach {
					continue
				}

				err = awaitRotation(c.Context, p, node, k, name, made, quiet)
				if err == nil && (isVersioned || len(made.Services) > 0) {
					err = checkArrived(c.Context, node, k, made.ID)
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// awaitRotation waits for the services' updates. If one fails, it waits until the swarm has restored the old content,
// and returns an error.
func awaitRotation(ctx context.Context, p *command.Program, node *client.Client, k *Kind, name string,
	made api.RotateResponse, quiet bool) error {
	var failed error
	for _, id := range made.Services {
		service, _, err := node.ServiceInspectWithRaw(ctx, id, swarm.ServiceInspectOptions{})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		if !quiet {
			fmt.Fprintf(p.Err, "%s:\n", service.Spec.Name)
		}
		failed = converge.Wait(ctx, p, node, id, converge.Options{Change: api.AfterUpdate, Quiet: quiet})
		if _, isUnfinished := errors.AsType[*command.IncompleteError](failed); isUnfinished {
			return failed // no update has failed, so the swarm reverts nothing
		}
		if failed != nil {
			break
		}
	}
	if failed == nil {
		if _, _, err := k.inspect(ctx, node, made.ID); err == nil || !errdefs.IsNotFound(err) {
			return err
		}
	}
	if err := awaitRevert(ctx, p, node, k, made.ID); err != nil {
		return err
	}
	fmt.Fprintf(p.Err, "%s %s was rolled back to its old content in all services, because an update to the new "+
		"content failed\n", k.Name,
		name)
	if failed == nil {
		return &command.StatusError{Code: 1}
	}
	return failed
}

// awaitRevert waits until the swarm has rolled the rotation back, which removes the new version.
func awaitRevert(ctx context.Context, p *command.Program, node *client.Client, k *Kind, id string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		_, _, err := k.inspect(ctx, node, id)
		switch {
		case errdefs.IsNotFound(err):
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("the services do not run with the new %s, and the swarm continues to try: see "+
				"`meshswarm service ps`", k.Name)
		case err != nil:
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(200 * time.Millisecond):
		}
	}
}
