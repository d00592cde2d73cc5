package executor

import (
	"context"
	"maps"
	"os"
	"slices"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/state"
)

// taskRemover finds and removes all that is left of tasks, whether or not they have a controller.
type taskRemover struct {
	containers     *containers
	dirs           sandboxDirs
	network        *sandboxNetwork
	engineVolumes  *engineVolumes
	versions       *volumeVersions
	clusterVolumes ClusterVolumes
}

// leftovers implements Executor.Leftovers.
func (r *taskRemover) leftovers(ctx context.Context) ([]string, error) {
	list, err := r.containers.list(ctx, "")
	if err != nil {
		return nil, err
	}
	found := map[string]bool{}
	for _, c := range list {
		found[c.Labels[state.LabelTask]] = true
	}
	for _, id := range r.clusterVolumes.Tasks() {
		found[id] = true
	}
	entries, err := os.ReadDir(string(r.dirs))
	if err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	for _, entry := range entries {
		found[entry.Name()] = true
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// remove implements Executor.Remove.
func (r *taskRemover) remove(ctx context.Context, taskID string) error {
	r.network.plane.Detach(taskID)
	list, err := r.containers.list(ctx, taskID)
	if err != nil {
		return err
	}
	// The task's container first, because it has joined the sandbox's namespace.
	slices.SortFunc(list, sandboxesLast)
	for _, c := range list {
		if err := r.versions.rescueAdopted(ctx, c); err != nil {
			return err
		}
		if err := r.containers.keepLog(ctx, c); err != nil {
			return err
		}
		if err := r.containers.remove(ctx, c.ID); err != nil {
			return err
		}
	}
	r.versions.release(taskID)
	for _, c := range list {
		r.versions.dropUnused(ctx, slices.DeleteFunc(c.Mounts, func(m container.MountPoint) bool {
			return !state.IsKept(m.Name)
		}))
	}
	if err := r.clusterVolumes.TaskStopped(taskID); err != nil {
		return err
	}
	if err := r.engineVolumes.removeContent(ctx, taskID); err != nil {
		return err
	}
	return r.dirs.remove(taskID)
}
