package node

import (
	"context"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// dataOn returns warnings about the data that only a node has. There are none if the manager does not say.
func dataOn(ctx context.Context, node *client.Client, name string) (warnings []string) {
	stats, err := ownapi.New(node).Stats(ctx)
	if err != nil || len(stats.Volumes) == 0 {
		return nil
	}
	id, err := command.NodeID(ctx, node, name)
	if err != nil {
		return nil
	}
	n, _, err := node.NodeInspectWithRaw(ctx, id)
	if err != nil {
		return nil
	}
	for _, text := range health.DataOn(n.ID, stats.Volumes) {
		warnings = append(warnings, "WARNING: "+name+": "+text)
	}
	return warnings
}
