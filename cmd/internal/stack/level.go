package stack

import (
	"context"

	"github.com/docker/docker/client"

	ownapi "github.com/meshswarm/meshswarm/agent/api"
)

// checkLevel refuses a swarm that is too old for this command.
func checkLevel(ctx context.Context, node *client.Client) error {
	_, err := ownapi.New(node).Level(ctx)
	return err
}
