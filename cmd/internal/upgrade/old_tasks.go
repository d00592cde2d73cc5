package upgrade

import (
	"context"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/state"
)

// A node refuses a live upgrade while it runs containers that an old version started (agent/migrate). The plan
// names those that the API shows to be old: the tasks of 0.4 and earlier. Only the node sees containers started by
// hand.

// Labels of a task's container.
const (
	labelService = "com.docker.swarm.service.name"
	labelLog     = "meshswarm.log" // since 0.5
)

// findOldTasks gives an obstacle to each step whose node runs old tasks. A node or a task that does not answer counts
// as having none, because the node checks again before it changes.
func (u upgrade) findOldTasks(ctx context.Context, steps []*upgradeStep) {
	for _, s := range steps {
		if s.skip != "" || s.obstacle != "" {
			continue
		}

		var services []string
		for _, labels := range u.taskLabels(ctx, s.id) {
			if labels[labelService] != "" && labels[labelLog] == "" {
				services = append(services, labels[labelService])
			}
		}
		if len(services) > 0 {
			slices.Sort(services)
			s.obstacle = "an old version started the tasks of " + strings.Join(slices.Compact(services), ", ") +
				": replace them with `meshswarm service update --force SERVICE`"
		}
	}
}

// taskLabels returns the container labels of each task that runs on a node.
func (u upgrade) taskLabels(ctx context.Context, nodeID string) []map[string]string {
	if nodeID == selfNode {
		return u.localTaskLabels(ctx)
	}

	listing, cancel := context.WithTimeout(ctx, command.AskTimeout)
	defer cancel()
	tasks, _ := u.node.TaskList(listing, swarm.TaskListOptions{Filters: filters.NewArgs(filters.Arg("node", nodeID))})

	all := make([]map[string]string, len(tasks))
	var g errgroup.Group
	g.SetLimit(16)
	for i, t := range tasks {
		if t.ServiceID != "" && t.Status.State == swarm.TaskStateRunning {
			g.Go(func() error {
				all[i] = u.containerLabels(ctx, t.ID)
				return nil
			})
		}
	}
	_ = g.Wait()
	return all
}

// containerLabels asks a task's node for the labels of its container.
func (u upgrade) containerLabels(ctx context.Context, taskID string) map[string]string {
	engine, err := service.TaskEngine(u.Program, taskID)
	if err != nil {
		return nil
	}
	defer engine.Close()

	ctx, cancel := context.WithTimeout(ctx, command.AskTimeout)
	defer cancel()
	found, err := engine.ContainerInspect(ctx, "task")
	if err != nil || found.Config == nil {
		return nil
	}
	return found.Config.Labels
}

// localTaskLabels is taskLabels for the node of the command's socket. It needs no manager.
func (u upgrade) localTaskLabels(ctx context.Context) (all []map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, command.AskTimeout)
	defer cancel()
	info, err := u.node.Info(ctx)
	if err != nil || info.Swarm.NodeID == "" {
		return nil
	}

	own := filters.NewArgs(filters.Arg("label", state.LabelNode+"="+info.Swarm.NodeID))
	running, _ := u.node.ContainerList(ctx, container.ListOptions{Filters: own})
	for _, c := range running {
		all = append(all, c.Labels)
	}
	return all
}
