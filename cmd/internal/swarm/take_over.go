package swarm

import (
	"fmt"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func takeOverCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "take-over", Usage: "Let a restored or replaced swarm take the place of its predecessor",
		Description: "A restored swarm may be a drill, so it is on hold: its tasks reach nothing outside the swarm, " +
			"and it runs no cron jobs,\nsends no notifications, and only reads its off-site stores. This command " +
			"ends the hold, and restarts no task.\nRun it when the swarm that made the backup is lost for good. " +
			"If that swarm returns, it changes nothing in the stores,\nunless you run this there.",
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			outcome, err := api.New(node).TakeOver(c.Context)
			if err != nil {
				return err
			}

			if outcome.Pending != "" {
				fmt.Fprintln(p.Out, "The swarm has taken over, and writes to each off-site store as soon as it can.")
				fmt.Fprintf(p.Err, "warning: %s\n", health.OneLine(outcome.Pending))
				return nil
			}
			fmt.Fprintln(p.Out, "The swarm writes to its off-site stores.")
			return nil
		}),
	}
}
