package health

import (
	"context"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// Swarm is all that problems are found in.
type Swarm struct {
	Nodes []swarm.Node
	// Services have their status, and Tasks include those that have ended.
	Services []swarm.Service
	Tasks    []swarm.Task
	// Stats may be empty.
	Stats ownapi.Stats
}

// Read asks a manager for a Swarm. A caller that has recent statistics passes them, any other nil.
func Read(ctx context.Context, manager ownapi.Client, stats *ownapi.Stats) (s Swarm, err error) {
	if s.Nodes, err = manager.Node.NodeList(ctx, swarm.NodeListOptions{}); err != nil {
		return s, err
	}
	if s.Services, err = manager.Node.ServiceList(ctx, swarm.ServiceListOptions{Status: true}); err != nil {
		return s, err
	}
	if s.Tasks, err = manager.Node.TaskList(ctx, swarm.TaskListOptions{}); err != nil {
		return s, err
	}
	if stats != nil {
		s.Stats = *stats
	} else {
		s.Stats, _ = manager.Stats(ctx) // older managers have none
	}
	return s, nil
}
