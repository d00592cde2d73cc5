package health

import (
	"context"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// Swarm is the state of a swarm that the checks examine.
type Swarm struct {
	// Nodes have the state "unknown" if a restored swarm knows them only from its backup.
	Nodes []swarm.Node
	// Services have their status, and Tasks include those that have ended.
	Services []swarm.Service
	Tasks    []swarm.Task
	// Runs has the scheduled jobs, by ID.
	Runs map[string]state.Runs
	// Stats may be empty.
	Stats api.Stats
}

// Lists are the calls of Docker's client that Read makes.
type Lists interface {
	NodeList(context.Context, swarm.NodeListOptions) ([]swarm.Node, error)
	ServiceList(context.Context, swarm.ServiceListOptions) ([]swarm.Service, error)
	TaskList(context.Context, swarm.TaskListOptions) ([]swarm.Task, error)
}

// Reads returns the requests of Read, to send them ahead.
func Reads(lists Lists, manager api.Client) []api.Read {
	return []api.Read{
		api.ReadingWith(lists.NodeList, swarm.NodeListOptions{}),
		api.ReadingWith(lists.ServiceList, swarm.ServiceListOptions{Status: true}),
		api.ReadingWith(lists.TaskList, swarm.TaskListOptions{}),
		api.Reading(manager.Runs),
		api.Reading(manager.Stats),
	}
}

// Read asks a manager for a Swarm. A caller that has recent statistics passes them, any other nil.
func Read(ctx context.Context, lists Lists, manager api.Client, stats *api.Stats) (s Swarm, err error) {
	if s.Nodes, err = lists.NodeList(ctx, swarm.NodeListOptions{}); err != nil {
		return s, err
	}
	if s.Services, err = lists.ServiceList(ctx, swarm.ServiceListOptions{Status: true}); err != nil {
		return s, err
	}
	if s.Tasks, err = lists.TaskList(ctx, swarm.TaskListOptions{}); err != nil {
		return s, err
	}
	if s.Runs, err = manager.RunsOf(ctx, s.Services); err != nil {
		return s, err
	}
	if stats != nil {
		s.Stats = *stats
	} else {
		s.Stats, _ = manager.Stats(ctx) // the other problems are worth showing without them
	}
	s.Nodes = withUnheard(s.Nodes, s.Stats.Restored)
	return s, nil
}
