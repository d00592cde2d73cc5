package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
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
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove", "down"}, Usage: "Delete stacks, and their volumes only if asked",
		ArgsUsage: "STACK [STACK...]",
		Description: "--volumes deletes the volumes that the stack has created, on all nodes and with their " +
			"copies, even if the stack is already gone. External volumes, those that something else mounts, and " +
			"off-site backups stay.",
		Flags: []cli.Flag{
			flags.Bool(&o.detach, "detach,d", "Do not wait for the tasks to stop"),
			flags.Bool(&o.force, "force,f", "Do not ask before deleting volumes"),
			flags.Bool(&o.volumes, "volumes,v", "Also delete the stack's volumes, with their data"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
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
	}
	// The history goes first, because an unfinished deploy would go on creating services.
	found := len(volumes.known) > 0
	var failed []error
	history, err := api.New(node).Deploys(ctx, name)
	if len(history) > 0 {
		found = true
		err = api.New(node).RemoveDeploys(ctx, name)
	}
	if err != nil {
		failed = append(failed, fmt.Errorf("remove the history: %w", err))
	}
	have, err := readStack(ctx, node, name)
	if err != nil {
		return err
	}
	remove := func(kind, what string, do func() error) {
		found = true
		fmt.Fprintln(p.Out, "Removing", kind, what)
		if err := do(); err != nil && !errdefs.IsNotFound(err) {
			failed = append(failed, fmt.Errorf("remove %s %s: %w", kind, what, err))
		}
	}
	for _, s := range have.sortedServices() {
		remove("service", s.Spec.Name, func() error { return node.ServiceRemove(ctx, s.ID) })
	}
	// At once, so that a new deploy of the stack finds none of them.
	if err := volumes.discard(ctx); err != nil {
		failed = append(failed, err)
	}
	for _, k := range stackContents {
		for _, c := range *k.listIn(have) {
			if c.Spec.Labels[compose.LabelStack] == name {
				remove(k.Name, c.Spec.Name, func() error { return k.Remove(ctx, node, c.ID) })
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(have.networks)) {
		if n := have.networks[key]; n.Labels[compose.LabelStack] == name {
			remove("network", n.Name, func() error { return removeFreeNetwork(ctx, node, have, n) })
		}
	}
	switch {
	case !found && len(failed) == 0:
		fmt.Fprintln(p.Err, "Nothing found in stack:", name)
		return nil
	case len(failed) > 0:
		return errors.Join(failed...)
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
func removeFreeNetwork(ctx context.Context, node *client.Client, have *stackState, n network.Summary) error {
	for _, s := range have.all {
		uses := func(a swarm.NetworkAttachmentConfig) bool { return a.Target == n.ID || a.Target == n.Name }
		if _, ours := have.services[s.Spec.Name]; !ours && slices.ContainsFunc(s.Spec.TaskTemplate.Networks, uses) {
			return fmt.Errorf("service %s, which is not part of this stack, uses it", s.Spec.Name)
		}
	}
	deadline := time.Now().Add(networkWait)
	for {
		err := node.NetworkRemove(ctx, n.ID)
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
		if !slices.ContainsFunc(tasks, func(t swarm.Task) bool { return !converge.Ended(t.Status.State) }) {
			return nil
		}
		if ctxtime.Sleep(ctx, converge.Poll) != nil {
			return ctx.Err()
		}
	}
}
