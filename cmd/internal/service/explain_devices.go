package service

import (
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

// The leader knows only whether a node can give a device to a task, so `service explain` asks the node for the reason.

// deviceCheckTimeout is how long the nodes may take to answer.
const deviceCheckTimeout = 5 * time.Second

func refusesDevices(f sched.Verdict) bool { return f.Filter == "devices" && !f.OK }

// lacksDevices reports whether a node is refused for its devices.
func lacksDevices(n sched.NodeExplanation) bool {
	return slices.ContainsFunc(n.Filters, refusesDevices)
}

// explainDevices replaces the leader's text by each node's own reasons. That text stays for a node that does not
// answer, and for a user who may not ask.
func explainDevices(ctx context.Context, nodes []sched.NodeExplanation, wanted []devices.Device,
	ask func(context.Context, string, state.NodeCheck) (state.NodeFindings, error)) {
	var check state.NodeCheck
	for _, d := range wanted {
		check.Devices = append(check.Devices, d.String())
	}
	ctx, cancel := context.WithTimeout(ctx, deviceCheckTimeout)
	defer cancel()
	var all errgroup.Group
	for _, n := range nodes[:min(len(nodes), maxExplained)] {
		i := slices.IndexFunc(n.Filters, refusesDevices)
		if i < 0 {
			continue
		}
		all.Go(func() error {
			found, err := ask(ctx, n.ID, check)
			var reasons []string
			for _, entry := range check.Devices {
				if why := found.Devices[entry]; why != "" && !slices.Contains(reasons, why) {
					reasons = append(reasons, why)
				}
			}
			if err == nil && len(reasons) > 0 {
				n.Filters[i].Detail = strings.Join(reasons, "; ")
			}
			return nil
		})
	}
	_ = all.Wait() // none returns an error
}
