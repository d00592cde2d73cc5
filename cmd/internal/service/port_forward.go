package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/ownport"
)

func portForwardCommand(p *command.Program) *cli.Command {
	address := "127.0.0.1"
	return &cli.Command{
		Name: "port-forward", Usage: "Forward local ports to a running task, without publishing them",
		ArgsUsage: "SERVICE[.SLOT]|TASK [LOCAL:]PORT [[LOCAL:]PORT...]",
		Description: "It runs until you interrupt it, and also reaches programs that only listen on the task's own " +
			"localhost. When the\ntask has ended, the next connection goes to another task of the service. " +
			"On Linux, a loopback address\nserves only your own account.",
		Flags: []cli.Flag{flags.String(&address, "address", "Local address to listen on")},
		Action: p.OnNode(2, func(c *cli.Context, node *client.Client) error {
			_, name, err := findAwakeTasks(c.Context, p, node, c.Args().First())
			if err != nil {
				return err
			}
			g, ctx := errgroup.WithContext(c.Context)
			for _, pair := range c.Args().Tail() {
				local, port, err := parseForward(pair)
				if err != nil {
					return err
				}
				ln, err := ownport.Listen("tcp", net.JoinHostPort(address, local), p.Err)
				if err != nil {
					return fmt.Errorf("listen here: %w: choose another port with LOCAL:%d", err, port)
				}
				defer ln.Close()
				context.AfterFunc(ctx, func() { _ = ln.Close() })
				fmt.Fprintf(p.Out, "%s -> %s port %d\n", ln.Addr(), name, port)
				g.Go(func() error { return forwardAll(ctx, p, node, ln, name, port) })
			}
			err = g.Wait()
			if c.Context.Err() != nil {
				return nil
			}
			return err
		}),
	}
}

// parseForward parses "8080:80", "80" (the same port here) and ":80" (any port here).
func parseForward(pair string) (local string, port uint16, err error) {
	local, remote, ok := strings.Cut(pair, ":")
	if !ok {
		remote = local
	}
	n, err := strconv.ParseUint(remote, 10, 16)
	if err == nil && local != "" {
		_, err = strconv.ParseUint(local, 10, 16)
	}
	if err != nil || n == 0 {
		return "", 0, fmt.Errorf("%q is not a pair of ports: write LOCAL:PORT, for example 8080:80", pair)
	}
	local = cmp.Or(local, "0")
	return local, uint16(n), nil
}

// forwardAll serves the connections to one port. If one fails, only that client is affected.
func forwardAll(ctx context.Context, p *command.Program, node *client.Client, ln net.Listener, name string,
	port uint16) error {
	for {
		conn, err := ln.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			if err := forward(ctx, p, node, conn, name, port); err != nil && ctx.Err() == nil {
				fmt.Fprintf(p.Err, "%s port %d: %v\n", name, port, err)
			}
		}()
	}
}

func forward(
	ctx context.Context, p *command.Program, node *client.Client, conn net.Conn, name string, port uint16,
) error {
	tasks, _, err := findAwakeTasks(ctx, p, node, name)
	if err != nil {
		return err
	}
	to, answers, err := api.New(node).DialTask(ctx, tasks[0].id, port)
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		return errors.New(cmp.Or(refusal.Message, "the node answers "+refusal.Status))
	}
	if err != nil {
		return err
	}
	defer to.Close()
	defer context.AfterFunc(ctx, func() { to.Close(); conn.Close() })()
	command.Splice(conn, conn, to, answers)
	return nil
}
