package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"
)

func (p *program) serviceScale() *cli.Command {
	var detach bool
	return &cli.Command{
		Name: "scale", Usage: "Scale one or multiple replicated services",
		ArgsUsage: "SERVICE=REPLICAS [SERVICE=REPLICAS...]",
		Flags:     []cli.Flag{flagBool(&detach, "detach,d", detachUsage)},
		Action: func(c *cli.Context) error {
			if err := minArgs(c, 1); err != nil {
				return err
			}
			var wanted []scaling
			for _, arg := range c.Args().Slice() {
				s, err := parseScaling(arg)
				if err != nil {
					return usageError(c.Command.HelpName, "%w", err)
				}
				wanted = append(wanted, s)
			}
			return p.scaleServices(c.Context, wanted, detach)
		},
	}
}

// scaling is SERVICE=REPLICAS.
type scaling struct {
	service  string
	replicas uint64
}

func parseScaling(arg string) (scaling, error) {
	name, number, ok := strings.Cut(arg, "=")
	if !ok || name == "" || number == "" {
		return scaling{}, fmt.Errorf("invalid scale specifier %q: write SERVICE=REPLICAS", arg)
	}
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return scaling{}, fmt.Errorf("%s: invalid replicas value %q: write a number of 0 or more", name, number)
	}
	return scaling{name, n}, nil
}

func (p *program) scaleServices(ctx context.Context, wanted []scaling, detach bool) error {
	node, err := p.client()
	if err != nil {
		return err
	}
	var scaled []string
	failed := false
	for _, s := range wanted {
		if err := p.scaleService(ctx, node, s); err != nil {
			fmt.Fprintf(p.err, "%s: %s\n", s.service, p.describeError(err))
			failed = true
			continue
		}
		fmt.Fprintf(p.out, "%s scaled to %d\n", s.service, s.replicas)
		scaled = append(scaled, s.service)
	}
	for _, name := range scaled {
		if detach {
			break
		}
		if err := p.converge(ctx, node, name, convergeOptions{}); err != nil {
			fmt.Fprintf(p.err, "%s: %s\n", name, p.describeError(err))
			failed = true
		}
	}
	if failed {
		return &statusError{code: 1}
	}
	return nil
}

func (p *program) scaleService(ctx context.Context, node *client.Client, s scaling) error {
	service, _, err := node.ServiceInspectWithRaw(ctx, s.service, swarm.ServiceInspectOptions{})
	if errdefs.IsNotFound(err) {
		return suggestService(ctx, node, s.service, err)
	}
	if err != nil {
		return err
	}
	switch mode := service.Spec.Mode; {
	case mode.Replicated != nil:
		mode.Replicated.Replicas = &s.replicas
	case mode.ReplicatedJob != nil:
		mode.ReplicatedJob.TotalCompletions = &s.replicas
	default:
		return errors.New("scale can only be used with replicated or replicated-job mode")
	}
	done, err := node.ServiceUpdate(ctx, service.ID, service.Version, service.Spec, swarm.ServiceUpdateOptions{})
	if err != nil {
		return err
	}
	p.warn(done.Warnings)
	return nil
}
