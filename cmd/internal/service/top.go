package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// podmanTitles are nearly the columns that Docker shows.
const podmanTitles = "user,pid,ppid,pcpu,etime,tty,time,args"

func topCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "top", Usage: "Show the processes in a service's tasks, on all nodes",
		ArgsUsage: "SERVICE[.SLOT]|TASK",
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			tasks, _, err := findTasks(c.Context, p, node, c.Args().First())
			if err != nil {
				return err
			}
			lists, err := queryTasks(c.Context, p, tasks,
				func(ctx context.Context, engine *client.Client) (*container.TopResponse, error) {
					list, err := engine.ContainerTop(ctx, taskContainer, nil)
					// Podman fails like this without columns, unless the container has a ps of its own
					if errors.Is(err, io.EOF) {
						list, err = engine.ContainerTop(ctx, taskContainer, []string{podmanTitles})
					}
					return &list, err
				})
			if err != nil {
				return err
			}
			w := tabwriter.NewWriter(p.Out, 0, 0, 3, ' ', 0)
			titles := ""
			for i, list := range lists {
				if list == nil {
					continue
				}
				if t := strings.Join(list.Titles, "\t"); t != titles {
					titles = t
					fmt.Fprintln(w, "TASK\t"+titles)
				}
				for _, process := range list.Processes {
					fmt.Fprintln(w, tasks[i].name+"\t"+strings.Join(process, "\t"))
				}
			}
			return w.Flush()
		}),
	}
}
