package command

import (
	"fmt"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
)

// ShareCommand is `share` of a network, secret or config. effect says what the deployers can then do.
func ShareCommand(p *Program, k state.Kind, effect string) *cli.Command {
	var none bool
	return &cli.Command{
		Name: "share", Usage: "Let the deployers of some stacks use a " + string(k),
		ArgsUsage: "NAME STACK [STACK...]",
		Description: "A STACK may be a pattern, such as 'preview-*' or '*'. The list replaces the previous one.\n" +
			effect,
		Flags: []cli.Flag{flags.Bool(&none, "none", "Share it with no stack; services that use it keep it")},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			name, stacks := c.Args().First(), c.Args().Tail()
			if none != (len(stacks) == 0) {
				return UsageError(c.Command.HelpName, "name the stacks, or end the sharing with --none")
			}
			if err := api.New(node).Share(c.Context, k, name, stacks); err != nil {
				return err
			}
			fmt.Fprintln(p.Out, name)
			return nil
		}),
	}
}
