package system

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

func pruneCommand(p *command.Program) *cli.Command {
	var all, force bool
	return &cli.Command{
		Name: "prune", Usage: "Delete the build cache and unneeded images, on all nodes or some",
		ArgsUsage: "[NODE...]",
		Description: "It keeps every image that a container, a service or a deploy in the history needs, and never " +
			"deletes volumes, snapshots or containers.",
		Flags: []cli.Flag{
			flags.Bool(&all, "all,a", "Also delete unneeded images that you have tagged, loaded or pulled"),
			flags.Bool(&force, "force,f", "Do not ask"),
		},
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			nodes, err := targets(p, c, node)
			if err != nil {
				return err
			}
			if !force {
				if yes, err := p.Confirm(pruneWarning(nodes, all)); !yes {
					return err
				}
			}
			prune := func(ctx context.Context, id string) (api.Pruned, error) {
				return api.New(node).PruneNode(ctx, id, all)
			}
			var failures []error
			for _, a := range askAll(c.Context, nodes, prune) {
				if a.err != nil {
					failures = append(failures, a.err)
					continue
				}
				printPruned(p, a.name, a.value)
				for _, text := range a.value.Errors {
					failures = append(failures, fmt.Errorf("%s: %s", a.name, text))
				}
			}
			return errors.Join(failures...)
		}),
	}
}

func pruneWarning(nodes []target, all bool) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.name)
	}
	images := "images that nothing needs, unless you have given them a tag"
	if all {
		images = "all images that nothing needs, including those that you have tagged, loaded or pulled"
	}
	return "WARNING! On " + strings.Join(names, ", ") + ", this will remove:\n" +
		"  - the build cache, including that of your own builds with Docker\n  - " + images
}

func printPruned(p *command.Program, node string, done api.Pruned) {
	fmt.Fprintf(p.Out, "%s: freed %s, %s free now\n", node, size(done.Freed), size(done.Free))
	if done.UsersImages > 0 {
		fmt.Fprintf(p.Err, "note: %s: unneeded images with your own tags: %d; --all deletes them, too\n", node,
			done.UsersImages)
	}
}
