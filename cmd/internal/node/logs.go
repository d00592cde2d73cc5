package node

import (
	"bufio"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/datadir"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
)

func logsCommand(p *command.Program) *cli.Command {
	follow, tail := false, "all"
	return &cli.Command{
		Name: "logs", Usage: "Fetch the log of a node; on a manager, of any", ArgsUsage: "self|NODE",
		Flags: []cli.Flag{
			flags.Bool(&follow, "follow,f", "Follow log output"),
			flags.String(&tail, "tail,n", "Number of lines to show from the end of the log"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			query := url.Values{"follow": {strconv.FormatBool(follow)}}
			if tail != "all" {
				query.Set("tail", tail)
			}
			if _, err := node.Ping(c.Context); err != nil {
				return err
			}
			log, err := command.OpenResponse(c.Context, node, http.MethodGet,
				command.NodePath(c.Args().First(), "log", query), nil)
			if err != nil {
				return err
			}
			defer log.Close()
			lines := bufio.NewScanner(log)
			for lines.Buffer(nil, datadir.MaxLog); lines.Scan(); {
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
