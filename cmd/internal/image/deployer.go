package image

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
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
	return &cli.Command{
		Name: "share", Usage: "Let all deployers use images of this node", ArgsUsage: "IMAGE[:TAG] [IMAGE[:TAG]...]",
		Description: "Deployers can then build from the image and run it, under its usual name. Share it again after " +
			"you have replaced it.\nTo stop sharing, remove the name that this command prints.",
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			for _, name := range c.Args().Slice() {
				shared, err := imagename.Shared(name)
				if err != nil {
					return err
				}
				if err := provide(c.Context, node, api.Build{Bases: []string{name}}); err != nil {
					return err
				}
				if err := node.ImageTag(c.Context, name, shared); err != nil {
					return err
				}
				fmt.Fprintln(p.Out, shared)
			}
			return nil
		}),
	}
}
