package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

const (
	// clockMargin is how far a node's clock may be behind this machine's.
	clockMargin = time.Minute
	// maxRefusedInNote limits the destinations in a note.
	maxRefusedInNote = 8
)

// noteRefusals prints what a service was refused, if a command in one of its tasks has failed. The program itself can
// say only "Connection refused".
func noteRefusals(
	ctx context.Context, p *command.Program, node *client.Client, s swarm.Service, began time.Time, outcome error,
) {
	_, hasFailed := errors.AsType[*command.StatusError](outcome)
	if !hasFailed || errors.Is(outcome, errReaderLeft) || ctx.Err() != nil {
		return
	}
	e, err := api.New(node).Egress(ctx, s.ID)
	if err != nil {
		return // the command's own failure matters more
	}

	if ports := slices.DeleteFunc(e.Machine, func(p api.MachinePort) bool { return p.StillOpen }); len(ports) > 0 {
		fmt.Fprintf(p.Err, "note: the service was refused %s of its own machine: if it needs that, %s\n",
			api.MachinePortsText(ports), machineRemedy(ctx, node, &s.Spec))
	}

	recent := slices.DeleteFunc(e.Refused, func(r api.RefusedDestination) bool {
		return r.Last.Before(began.Add(-clockMargin))
	})
	for _, r := range recent[:min(len(recent), maxRefusedInNote)] {
		remedy := ""
		switch {
		case e.OnHold:
			remedy = ": " + api.WhyOnHold
		case r.Entry != "":
			remedy = ": if it needs that, add `- " + strconv.Quote(r.Entry) + "` to its x-egress"
		}
		fmt.Fprintf(p.Err, "note: the service was refused %s%s\n", destinationText(r, e.PublicOnly), remedy)
	}
}

// machineRemedy says how this user opens its machine to a service.
func machineRemedy(ctx context.Context, node *client.Client, spec *swarm.ServiceSpec) string {
	who, _ := api.New(node).Self(ctx) // without an answer, the advice is an admin's
	return api.MachineRemedy(spec, who.Scope != nil)
}
