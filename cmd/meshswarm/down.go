package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
)

func (p *program) downCommand() *cli.Command {
	var force bool
	return &cli.Command{
		Name: "down", Usage: "Stop this machine's node and its tasks; it stays a member of its swarm",
		Description: "On a terminal it asks first. `meshswarm stack rm` removes one stack.",
		Flags:       []cli.Flag{flagBool(&force, "force,f", "Do not ask")},
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			node, err := p.client()
			if err != nil {
				return err
			}
			if !force && p.attended() {
				if err := p.confirmDown(c.Context, node); err != nil {
					return err
				}
			}
			free, up := withoutSwarm(c.Context, node), upLine(dataDirOf(c.Context, node))+" --detach"
			warning, err := requestDown(c.Context, node, p.err)
			if err != nil {
				return err
			}
			if err := awaitExit(c.Context, node); err != nil {
				return err
			}
			if warning != "" {
				fmt.Fprintf(p.err, "The node has stopped; %s\n", warning)
				return nil
			}
			if free {
				fmt.Fprintln(p.out, "The node has stopped. It was not part of a swarm.")
				return nil
			}
			fmt.Fprintf(p.out, "The node and its tasks have stopped. `%s` brings it back into its swarm.\n", up)
			return nil
		},
	}
}

func (p *program) leaveCommand() *cli.Command {
	var force bool
	return &cli.Command{
		Name: "leave", Usage: "Leave the swarm and stop the node",
		Flags: []cli.Flag{flagBool(&force, "force,f", "Force this node to leave the swarm, ignoring warnings")},
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			node, err := p.client()
			if err != nil {
				return err
			}
			if withoutSwarm(c.Context, node) {
				return errors.New("this node is not part of a swarm: `meshswarm down` stops it")
			}
			if err := reportWaits(c.Context, node, p.err,
				func() error { return node.SwarmLeave(c.Context, force) }); err != nil {
				return err
			}
			if _, err := requestDown(c.Context, node, p.err); err != nil {
				return err
			}
			if err := awaitExit(c.Context, node); err != nil {
				return err
			}
			fmt.Fprintln(p.out, "Node left the swarm.")
			return nil
		},
	}
}

// withoutSwarm reports whether a node runs and is not a member of a swarm.
func withoutSwarm(ctx context.Context, node *client.Client) bool {
	info, err := node.Info(ctx)
	return err == nil && info.Swarm.LocalNodeState == swarm.LocalNodeStateInactive
}

// requestDown requests a node to stop its tasks and itself. The warning says what may still run.
func requestDown(ctx context.Context, node *client.Client, say io.Writer) (warning string, err error) {
	if _, err := node.Ping(ctx); err != nil {
		return "", err
	}
	err = reportWaits(ctx, node, say, func() error {
		answer, err := openResponse(ctx, node, http.MethodPost, "/meshswarm/down", nil)
		if err != nil {
			return err
		}
		defer answer.Close()
		var stopped api.DownResponse
		if json.NewDecoder(answer).Decode(&stopped) == nil {
			warning = stopped.Warning
		}
		return nil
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
	answer, err := sendRequest(ctx, node, http.MethodGet, "/_ping", nil)
	if err != nil {
		return ""
	}
	defer answer.Body.Close()
	return answer.Header.Get(api.WaitsHeader)
}

// awaitExit returns when nothing listens on the socket any more.
func awaitExit(ctx context.Context, node *client.Client) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		if _, err := node.Ping(ctx); client.IsErrConnectionFailed(err) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the node to stop: %w", context.Cause(ctx))
		case <-tick.C:
		}
	}
}
