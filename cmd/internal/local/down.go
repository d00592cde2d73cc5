package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// DownCommand is `down`.
func DownCommand(p *command.Program) *cli.Command {
	var force bool
	return &cli.Command{
		Name: "down", Usage: "Stop this machine's node and its tasks; it stays a member of its swarm",
		Description: "On a terminal it asks first. `meshswarm stack rm` removes one stack.",
		Flags:       []cli.Flag{flags.Bool(&force, "force,f", "Do not ask")},
		Action: func(c *cli.Context) error {
			if c.NArg() > 0 {
				return command.UsageError(c.Command.HelpName, "stops this machine's node, and accepts no arguments: "+
					"`meshswarm stack rm %s` removes a stack", output.ShellWord(c.Args().First()))
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			if !force && p.Attended() {
				if err := confirmDown(c.Context, p, node); err != nil {
					return err
				}
			}
			free, up := withoutSwarm(c.Context, node), command.UpLine(dataDirOf(c.Context, node))+" --detach"
			warning, err := RequestDown(c.Context, node, p.Err)
			if err != nil {
				return err
			}
			if err := awaitExit(c.Context, node); err != nil {
				return err
			}
			if warning != "" {
				fmt.Fprintf(p.Err, "The node has stopped; %s\n", warning)
				return nil
			}
			if free {
				fmt.Fprintln(p.Out, "The node has stopped. It was not part of a swarm.")
				return nil
			}
			fmt.Fprintf(p.Out, "The node and its tasks have stopped. `%s` brings it back into its swarm.\n", up)
			return nil
		},
	}
}

// LeaveCommand is `leave`.
func LeaveCommand(p *command.Program) *cli.Command {
	var force bool
	return &cli.Command{
		Name: "leave", Usage: "Leave the swarm and stop the node",
		Flags: []cli.Flag{flags.Bool(&force, "force,f", "Leave even if the swarm needs this manager")},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			if withoutSwarm(c.Context, node) {
				return errors.New("this node is not part of a swarm: `meshswarm down` stops it")
			}
			if err := reportWaits(c.Context, node, p.Err,
				func() error { return node.SwarmLeave(c.Context, force) }); err != nil {
				return err
			}
			if _, err := RequestDown(c.Context, node, p.Err); err != nil {
				return err
			}
			if err := awaitExit(c.Context, node); err != nil {
				return err
			}
			fmt.Fprintln(p.Out, "Node left the swarm.")
			return nil
		}),
	}
}

// withoutSwarm reports whether a node runs and is not a member of a swarm.
func withoutSwarm(ctx context.Context, node *client.Client) bool {
	info, err := node.Info(ctx)
	return err == nil && info.Swarm.LocalNodeState == swarm.LocalNodeStateInactive
}

// RequestDown requests a node to stop its tasks and itself. The warning says what may still run.
func RequestDown(ctx context.Context, node *client.Client, say io.Writer) (warning string, err error) {
	if _, err := node.Ping(ctx); err != nil {
		return "", err
	}
	err = reportWaits(ctx, node, say, func() error {
		stopped, err := api.New(node).Down(ctx)
		warning = stopped.Warning
		return err
	})
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return warning, nil // the node may exit before it has answered
	}
	return warning, err
}

// waitReportInterval is how long a command stays silent while a node stops.
const waitReportInterval = time.Second

// reportWaits makes a request that stops a node's tasks, and meanwhile prints what the node is waiting for.
func reportWaits(ctx context.Context, node *client.Client, say io.Writer, request func() error) error {
	done := make(chan error, 1)
	go func() { done <- request() }()
	tick := time.NewTicker(waitReportInterval)
	defer tick.Stop()
	for said := ""; ; {
		select {
		case err := <-done:
			return err
		case <-tick.C:
		}
		if waits := waitReason(ctx, node); waits != "" && waits != said {
			said = waits
			fmt.Fprintf(say, "waiting for %s\n", waits)
		}
	}
}

// waitReason returns what a node is waiting for while it stops or leaves.
func waitReason(ctx context.Context, node *client.Client) string {
	ctx, cancel := context.WithTimeout(ctx, waitReportInterval)
	defer cancel()
	answer, err := api.New(node).Do(ctx, api.Request{Method: http.MethodGet, Path: "/_ping"}, nil)
	if err != nil {
		return ""
	}
	defer answer.Body.Close()
	return answer.Header.Get(api.WaitsHeader)
}

// awaitExit returns when nothing listens on the socket any more.
func awaitExit(ctx context.Context, node *client.Client) error {
	for {
		if _, err := node.Ping(ctx); client.IsErrConnectionFailed(err) {
			return nil
		}
		if ctxtime.Sleep(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("wait for the node to stop: %w", context.Cause(ctx))
		}
	}
}

// confirmDown asks a user before `down` stops tasks, because Compose's `down` stops only one project.
func confirmDown(ctx context.Context, p *command.Program, node *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // managers without a leader take longer
	defer cancel()
	info, err := node.Info(ctx)
	if client.IsErrConnectionFailed(err) || info.Swarm.LocalNodeState == swarm.LocalNodeStateInactive {
		return nil
	}
	tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: filters.NewArgs(
		filters.Arg("node", info.Swarm.NodeID), filters.Arg("desired-state", "running"),
	)})
	if err == nil && len(tasks) == 0 { // a worker cannot tell
		return nil
	}
	yes, err := p.Confirm(strings.TrimSpace("This stops the node "+info.Name) + " and the tasks of all stacks and " +
		"services on it.\nTo remove one stack, as `docker compose down` does: meshswarm stack rm STACK")
	if err == nil && !yes {
		return errors.New("nothing was stopped")
	}
	return err
}
