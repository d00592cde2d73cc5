package main

import (
	"bufio"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"
)

func (p *program) nodeLogs() *cli.Command {
	follow, tail := false, "all"
	return &cli.Command{
		Name: "logs", Usage: "Fetch the log of a node; on a manager, of any", ArgsUsage: "self|NODE",
		Flags: []cli.Flag{
			flagBool(&follow, "follow,f", "Follow log output"),
			flagString(&tail, "tail,n", "Number of lines to show from the end of the log"),
		},
		Action: p.onNode(1, func(c *cli.Context, node *client.Client) error {
			if err := exactArgs(c, 1); err != nil {
				return err
			}
			query := url.Values{"follow": {strconv.FormatBool(follow)}}
			if tail != "all" {
				query.Set("tail", tail)
			}
			if _, err := node.Ping(c.Context); err != nil {
				return err
			}
			log, err := openResponse(c.Context, node, http.MethodGet, nodePath(c.Args().First(), "log", query), nil)
			if err != nil {
				return err
			}
			defer log.Close()
			lines := bufio.NewScanner(log)
			for lines.Buffer(nil, maxLog); lines.Scan(); {
				fmt.Fprintln(p.out, lines.Text())
			}
			switch {
			case c.Context.Err() != nil:
				return nil
			case follow || lines.Err() != nil:
				return errLogBreaks
			}
			return nil
		}),
	}
}
