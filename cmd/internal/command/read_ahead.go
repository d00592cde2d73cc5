package command

import (
	"context"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
)

// ReadAhead sends reads together (api.ReadAhead), and returns the context whose requests get their responses. The
// caller calls stop when it has made those requests.
func (p *Program) ReadAhead(
	ctx context.Context, node *client.Client, reads ...api.Read,
) (_ context.Context, stop func()) {
	p.ExpectConnections(len(reads))
	ctx, stop = api.WithReadAhead(ctx)
	api.ReadAhead(ctx, node, reads...)
	return ctx, stop
}

// OnNodeReading is OnNode for a command that changes something after several reads. They are sent together with the
// check of the user's role.
func (p *Program) OnNodeReading(
	n int, reads func(*cli.Context, *client.Client) []api.Read, do NodeAction,
) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := MinArgs(c, n); err != nil {
			return err
		}
		node, err := p.uncheckedClient()
		if err != nil {
			return err
		}

		ctx, stop := p.ReadAhead(c.Context, node, append(reads(c, node), api.Reading(api.New(node).Self))...)
		defer stop()
		if err := p.checkRole(ctx, node); err != nil {
			return err
		}

		c.Context = ctx
		return do(c, node)
	}
}
