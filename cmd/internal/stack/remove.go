package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// networkWait is how long the removal of a network waits for tasks to leave it. That is longer than tasks take to stop
// by default. After that the network remains, with an error.
const networkWait = 2 * time.Minute

// removeOptions are the flags of `stack rm`.
type removeOptions struct {
	detach, volumes, force bool
	// awaitsVolumes is set unless the user has asked not to wait.
	awaitsVolumes bool
}

func removeCommand(p *command.Program) *cli.Command {
	o := removeOptions{detach: true}
	reads := func(c *cli.Context, node *client.Client) []api.Read {
		name := c.Args().First()
		all := append(stateReads(node, name), servicesRead(node, name))
		p.ExpectConnections(len(all) + 2) // also for the check of the role, and for the removals
		return all
	}
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove", "down"}, Usage: "Delete stacks, and their volumes only if asked",
		ArgsUsage: "STACK [STACK...]",
		Description: "--volumes deletes the volumes that the stack has created, on all nodes and with their " +
			"copies, even if the stack is already gone. External volumes, those that something else mounts, and " +
			"off-site backups stay.",
		Flags: []cli.Flag{
			flags.Bool(&o.detach, "detach,d", "Wait only for the tasks that have to stop before others"),
			flags.Bool(&o.force, "force,f", "Do not ask before deleting volumes"),
			flags.Bool(&o.volumes, "volumes,v", "Also delete the stack's volumes, with their data"),
		},
		Action: p.OnNodeReading(1, reads, func(c *cli.Context, node *client.Client) error {
			o.awaitsVolumes = !o.detach || !c.IsSet("detach")
			for _, name := range c.Args().Slice() {
				if _, err := checkStackName(name); err != nil {
					return err
				}
			}
			var failed []error
			for _, name := range c.Args().Slice() {
				if err := removeStack(c.Context, p, node, name, o); err != nil && !errors.Is(err, errDeclined) {
					if client.IsErrConnectionFailed(err) {
						return err
					}
					failed = append(failed, fmt.Errorf("stack %s: %w", name, err))
				}
			}
			return errors.Join(failed...)
		}),
	}
}

func removeStack(ctx context.Context, p *command.Program, node *client.Client, name string, o removeOptions) error {
	if err := checkRemoval(ctx, node, name); err != nil {
		return err
	}

	volumes := &volumeRemoval{}
	if o.volumes {
		var err error
		if volumes, err = planVolumeRemoval(ctx, p, node, name, o.force); err != nil {
			return err
		}
		api.ForgetReads(ctx) // the user has taken time to answer
	}

	r := &stackRemoval{p: p, node: node, stack: name, found: len(volumes.known) > 0}
	have, err := r.endHistory(ctx)
	if err != nil {
		return err
	}
	if err := r.addServices(ctx, have.sortedServices()); err != nil {
		return err
	}

	// At once, so that a new deploy of the stack finds none of them.
	if len(volumes.chosen) > 0 {
		if err := r.send(ctx); err != nil {
			return err
		}
		r.fail(volumes.discard(ctx))
	}

	r.addContents(have)
	r.addNetworks(have)
	if err := r.send(ctx); err != nil {
		return err
	}

	switch {
	case !r.found && len(r.failed) == 0:
		fmt.Fprintln(p.Err, "Nothing found in stack:", name)
		return nil
	case len(r.failed) > 0:
		return errors.Join(r.failed...)
	case !o.detach:
		if err := awaitEnd(ctx, node, name); err != nil {
			return err
		}
	}
	if !o.volumes {
		return nil
	}
	return volumes.finish(ctx, o.awaitsVolumes)
}

// removeFreeNetwork removes a network as soon as its last task has left it. Docker's stack rm does not wait for that,
// and leaves the network behind.
func removeFreeNetwork(ctx context.Context, node *client.Client, id string) error {
	deadline := time.Now().Add(networkWait)
	for {
		err := node.NetworkRemove(ctx, id)
		mayBeInUse := err != nil && !errdefs.IsNotFound(err) && !client.IsErrConnectionFailed(err)
		if !mayBeInUse || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
		if ctxtime.Sleep(ctx, converge.Poll) != nil {
			return err
		}
	}
}

// awaitEnd returns when no task of the stack runs any more.
func awaitEnd(ctx context.Context, node *client.Client, name string) error {
	for {
		tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: ofStack(name)})
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(tasks, func(t swarm.Task) bool { return !state.Terminal(t.Status.State) }) {
			return nil
		}
		if ctxtime.Sleep(ctx, converge.Poll) != nil {
			return ctx.Err()
		}
	}
}
