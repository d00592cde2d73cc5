package node

import (
	"bufio"
	"fmt"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
)

func logsCommand(p *command.Program) *cli.Command {
	follow, tail := false, "all"
	return &cli.Command{
		Name: "logs", Usage: "Show a node's log; a manager can show the log of any node", ArgsUsage: "self|NODE",
		Flags: []cli.Flag{
			flags.Bool(&follow, "follow,f", "Keep printing new lines"),
			flags.String(&tail, "tail,n", "Number of lines to print from the end of the log"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			if tail == "all" {
				tail = ""
			}
			if _, err := node.Ping(c.Context); err != nil {
				return err
			}
			log, err := api.New(node).NodeLog(c.Context, c.Args().First(), tail, follow)
			if err != nil {
				return err
			}
			defer log.Close()
			lines := bufio.NewScanner(log)
			for lines.Buffer(nil, nodelock.MaxLog); lines.Scan(); {
				fmt.Fprintln(p.Out, lines.Text())
			}
			switch {
			case c.Context.Err() != nil:
				return nil
			case follow || lines.Err() != nil:
				return service.ErrLogBreaks
			}
			return nil
		}),
	}
}
