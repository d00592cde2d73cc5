package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// drainWarnings says which services lose tasks with a node, and which have not recovered from something else. It
// returns nothing if the manager cannot be asked.
func drainWarnings(ctx context.Context, node *client.Client, name string) (warnings []string) {
	id, err := command.NodeID(ctx, node, name)
	if err != nil {
		return nil
	}
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Status: true})
	if err != nil {
		return nil
	}

	if pinned, _, err := tasksOn(ctx, node, id); err == nil {
		for _, loss := range describeLosses(services, pinned) {
			warnings = append(warnings, fmt.Sprintf("WARNING: %s: %s until the node is active again. Its tasks here "+
				"stop last, because no other node can run them.", name, loss))
		}
	}
	if unhealthy, _ := unhealthyServices(ctx, node); len(unhealthy) > 0 {
		warnings = append(warnings, "WARNING: these services have not recovered, and a cluster among them may now "+
			"lose its quorum: "+describeHealth(unhealthy))
	}
	return warnings
}

// tasksOn returns the tasks on a node that have not ended: those that no other node can run, and the others.
func tasksOn(ctx context.Context, node *client.Client, id string) (pinned, others []swarm.Task, _ error) {
	tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: filters.NewArgs(filters.Arg("node", id))})
	if err != nil {
		return nil, nil, err
	}
	ids, err := api.New(node).Pinned(ctx, id)
	if err != nil {
		return nil, nil, err
	}

	for _, t := range tasks {
		switch {
		case t.ServiceID == "", state.Terminal(t.Status.State):
		case slices.Contains(ids, t.ID):
			pinned = append(pinned, t)
		default:
			others = append(others, t)
		}
	}
	return pinned, others, nil
}

// describeLosses says what becomes of each service without some tasks. A global service is meant to lose its task with
// a node, so it counts only if that is its last.
func describeLosses(services []swarm.Service, lost []swarm.Task) (texts []string) {
	counts := map[string]uint64{}
	for _, t := range lost {
		if t.Status.State == swarm.TaskStateRunning {
			counts[t.ServiceID]++
		}
	}

	for _, s := range services {
		status := pointer.Value(s.ServiceStatus)
		switch n := counts[s.ID]; {
		case n == 0:
		case n >= status.RunningTasks:
			texts = append(texts, "service "+s.Spec.Name+" will be down")
		case s.Spec.Mode.Global == nil:
			texts = append(texts, fmt.Sprintf("service %s will have %d of %d tasks", s.Spec.Name,
				status.RunningTasks-n, status.DesiredTasks))
		}
	}
	slices.Sort(texts)
	return texts
}

// unhealthyServices returns the services that lack tasks which should keep running.
func unhealthyServices(ctx context.Context, node *client.Client) (unhealthy []swarm.Service, _ error) {
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Status: true})
	if err != nil {
		return nil, err
	}

	for _, s := range services {
		status := pointer.Value(s.ServiceStatus)
		if status.RunningTasks >= status.DesiredTasks || state.ModeOf(s.Spec.Mode).Job() {
			continue
		}
		if status.CompletedTasks > 0 {
			only := filters.NewArgs(filters.Arg("service", s.ID))
			tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: only})
			if err != nil {
				return nil, err
			}
			if hasFinished(&s.Spec, tasks) {
				continue
			}
		}
		unhealthy = append(unhealthy, s)
	}
	return unhealthy, nil
}

// hasFinished reports whether a service has done its work, as a migration has: its last task is not restarted.
func hasFinished(spec *swarm.ServiceSpec, tasks []swarm.Task) bool {
	tasks = slices.DeleteFunc(tasks, func(t swarm.Task) bool { return state.IsHook(&t) })
	if len(tasks) == 0 {
		return false
	}
	last := slices.MaxFunc(tasks, func(a, b swarm.Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return deploy.Finished(spec, &last)
}

func describeHealth(services []swarm.Service) string {
	var texts []string
	for _, s := range services {
		texts = append(texts,
			fmt.Sprintf("%s (%d/%d)", s.Spec.Name, s.ServiceStatus.RunningTasks, s.ServiceStatus.DesiredTasks))
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}
