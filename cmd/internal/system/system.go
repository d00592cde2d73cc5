// Package system has the commands that show what takes the disk space of nodes, and free it.
package system

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/fvbommel/sortorder"
	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// maxRequests is how many nodes are asked at a time.
const maxRequests = 16

// Command is `system`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "system", Usage: "Show and free the disk space of nodes",
		Subcommands: []*cli.Command{dfCommand(p), pruneCommand(p)},
	}
}

// target is a node: what to call it in the output, and in a request.
type target struct{ name, id string }

// targets returns the nodes that the arguments name, or else all. A worker, or a manager without a leader, cannot list
// the others, so there it returns only that node.
func targets(p *command.Program, c *cli.Context, node *client.Client) (list []target, _ error) {
	for _, name := range c.Args().Slice() {
		list = append(list, target{name, name})
	}
	if len(list) > 0 {
		return list, nil
	}
	nodes, err := node.NodeList(c.Context, swarm.NodeListOptions{})
	if errdefs.IsUnavailable(err) {
		machine, unknown := api.New(node).Machine(c.Context)
		if unknown != nil {
			return nil, err
		}
		fmt.Fprintf(p.Err, "warning: this covers only %s, because the others need a manager with a leader\n",
			machine.Hostname)
		return []target{{machine.Hostname, "self"}}, nil
	}
	for _, n := range nodes {
		list = append(list, target{n.Description.Hostname, n.ID})
	}
	slices.SortStableFunc(list, func(a, b target) int {
		switch {
		case sortorder.NaturalLess(a.name, b.name):
			return -1
		case sortorder.NaturalLess(b.name, a.name):
			return 1
		}
		return 0
	})
	return list, err
}

// answer is what a node has answered.
type answer[T any] struct {
	target
	value T
	err   error
}

// askAll asks the nodes in parallel, and returns the answers in their order. Errors name their node.
func askAll[T any](ctx context.Context, nodes []target, ask func(context.Context, string) (T, error)) []answer[T] {
	answers := make([]answer[T], len(nodes))
	var g errgroup.Group
	g.SetLimit(maxRequests)
	for i, n := range nodes {
		g.Go(func() error {
			value, err := ask(ctx, n.id)
			answers[i] = answer[T]{n, value, describe(n, err)}
			return nil
		})
	}
	_ = g.Wait()
	return answers
}

func describe(n target, err error) error {
	refusal, refused := errors.AsType[*api.Error](err)
	switch {
	case err == nil:
		return nil
	case !refused || refusal.Message == "":
		return fmt.Errorf("%s: %w", n.name, err)
	case api.IsUnknownRoute(err): // a worker cannot ask for the swarm's level
		return fmt.Errorf("%s: it or the manager is too old for this command: run `meshswarm upgrade`", n.name)
	}
	return fmt.Errorf("%s: %s", n.name, refusal.Message)
}

// size has the units of `status`.
func size(bytes uint64) string { return units.BytesSize(float64(bytes)) }
