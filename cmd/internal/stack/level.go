package stack

import (
	"context"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
)

// checkLevel refuses a swarm that is too old for this command.
func checkLevel(ctx context.Context, node *client.Client) error {
	_, err := api.New(node).Level(ctx)
	return err
}
