package service

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// ScaleCommand is `scale` and `service scale`.
func ScaleCommand(p *command.Program) *cli.Command {
	var detach bool
	return &cli.Command{
		Name: "scale", Usage: "Set the number of replicas of services",
		ArgsUsage: "SERVICE=REPLICAS [SERVICE=REPLICAS...]",
		Flags:     []cli.Flag{flags.Bool(&detach, "detach,d", detachUsage)},
		Action: func(c *cli.Context) error {
			if err := command.MinArgs(c, 1); err != nil {
				return err
			}
			var wanted []scaling
			for _, arg := range c.Args().Slice() {
				s, err := parseScaling(arg)
				if err != nil {
					return command.UsageError(c.Command.HelpName, "%w", err)
				}
				wanted = append(wanted, s)
			}
			return scaleServices(c.Context, p, wanted, detach)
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

func scaleServices(ctx context.Context, p *command.Program, wanted []scaling, detach bool) error {
	node, err := p.Client()
	if err != nil {
		return err
	}
	if err := converge.Check(ctx, node, detach); err != nil {
		return err
	}

	var scaled []string
	replicas := map[string]*uint64{} // the last number counts if a service is named twice
	failed := false
	for _, s := range wanted {
		if err := scaleService(ctx, p, node, s); err != nil {
			fmt.Fprintf(p.Err, "%s: %s\n", s.service, p.DescribeError(err))
			failed = true
			continue
		}
		fmt.Fprintf(p.Out, "%s scaled to %d\n", s.service, s.replicas)
		scaled = append(scaled, s.service)
		replicas[s.service] = &s.replicas
	}
	for _, name := range scaled {
		if detach {
			break
		}
		what := converge.Options{Change: api.AfterScale, Replicas: replicas[name]}
		if err := converge.Wait(ctx, p, node, name, what); err != nil {
			fmt.Fprintf(p.Err, "%s: %s\n", name, p.DescribeError(err))
			failed = true
		}
	}
	if failed {
		return &command.StatusError{Code: 1}
	}
	return nil
}

func scaleService(ctx context.Context, p *command.Program, node *client.Client, s scaling) error {
	service, err := NamesHere(p, node).service(ctx, s.service)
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
	p.Warn(done.Warnings)
	return nil
}
