package stack

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
)

// longGrace is the grace period from which a deploy asks how long the machines wait at a shutdown. It is systemd's
// default for that.
const longGrace = 90 * time.Second

// warnOfShortShutdowns warns of each new grace period that the shutdown of a machine would cut short.
func (plan *stackPlan) warnOfShortShutdowns(ctx context.Context) error {
	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		have := plan.have.services[s.Spec.Name]
		grace := state.StopGrace(&s.Spec.TaskTemplate)
		if grace < longGrace || grace == state.StopGrace(&have.Spec.TaskTemplate) {
			continue
		}

		stats, _ := plan.stats(ctx) // `status` reports it, too
		cutsShort := func(n api.NodeStats) bool { return health.CutsShort(n, &s.Spec.TaskTemplate) }
		if n := slices.IndexFunc(stats.Nodes, cutsShort); n >= 0 {
			fmt.Fprintf(plan.p.Err, "warning: %sservice %s has a stop_grace_period of %s, but a machine's shutdown "+
				"waits only %s: `meshswarm doctor %s` names the step for root\n", at(s), s.Key, grace,
				time.Duration(stats.Nodes[n].StopSeconds)*time.Second, stats.Nodes[n].ID)
		}
	}
	return ctx.Err()
}
