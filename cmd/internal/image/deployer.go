package image

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// DeployerScope returns the stacks that the user is limited to, or nil. It also returns nil after an error: the node
// then either does not support deployers, or will refuse the next request, too.
func DeployerScope(ctx context.Context, node *client.Client) *state.Scope {
	rights, err := api.New(node).Self(ctx)
	if err != nil {
		return nil
	}
	return rights.Scope
}

// InStack returns a copy of a build whose tags are the reserved names of a stack's images (imagename.In).
func InStack(b *compose.Build, stack string) (_ *compose.Build, err error) {
	own := *b
	own.Tags = make([]string, len(b.Tags))
	if b.Tag != "" {
		if own.Tag, err = imagename.In(stack, b.Tag); err != nil {
			return nil, err
		}
	}
	for i, tag := range b.Tags {
		if own.Tags[i], err = imagename.In(stack, tag); err != nil {
			return nil, err
		}
	}
	return &own, nil
}

// DeployersEngine returns a node's info as it applies to a deployer's builds. Those always use the built-in builder,
// whichever engine runs the tasks.
func DeployersEngine(node system.Info) system.Info {
	node.ID = builtinID
	return node
}

// stackOfBuild returns the stack for which `build` builds: the flag's, or a deployer's only one. scope may be nil.
func stackOfBuild(flag string, scope *state.Scope) (string, error) {
	switch {
	case flag != "" || scope == nil:
		return flag, nil
	case len(scope.Stacks) == 1 && !strings.HasSuffix(scope.Stacks[0], "*"):
		return scope.Stacks[0], nil
	}
	return "", errors.New("a deployer's image belongs to one stack: name it with --stack")
}

func shareCommand(p *command.Program) *cli.Command {
	var none bool
	return &cli.Command{
		Name: "share", Usage: "Let all deployers use images of this node", ArgsUsage: "IMAGE[:TAG] [IMAGE[:TAG]...]",
		Description: "Deployers can then build from the image and run it, under its usual name. Share it again after " +
			"you have replaced it.",
		Flags: []cli.Flag{flags.Bool(&none, "none", "Stop sharing the images; services that use them keep them")},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			change := share
			if none {
				change = stopSharing
			}

			for _, name := range c.Args().Slice() {
				shared, err := imagename.Shared(name)
				if err != nil {
					return err
				}
				if err := change(c.Context, node, name, shared); err != nil {
					return err
				}
				fmt.Fprintln(p.Out, name)
			}
			return nil
		}),
	}
}

func share(ctx context.Context, node *client.Client, name, shared string) error {
	if err := provide(ctx, node, api.Build{Bases: []string{name}}); err != nil {
		return err
	}
	return node.ImageTag(ctx, name, shared)
}

func stopSharing(ctx context.Context, node *client.Client, name, shared string) error {
	_, err := node.ImageRemove(ctx, shared, image.RemoveOptions{})
	if errdefs.IsNotFound(err) {
		return fmt.Errorf("the image %s is not shared", name)
	}
	return err
}
