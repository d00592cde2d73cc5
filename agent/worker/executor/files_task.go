package executor

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"path"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// filesController runs a files task (state.Task.Files). Its container is never started, because engines copy files to
// and from a created container, too. That container counts as a running user of its volumes until Shutdown removes it.
type filesController struct{ *controller }

// Start implements worker.Controller. It prepares the volumes as for a container that starts.
func (c filesController) Start(ctx context.Context) error {
	return c.withRightVersions(ctx, func(ctx context.Context) error {
		found, err := c.inspect(ctx)
		if err != nil {
			return err
		}
		if found == nil {
			return errGone
		}
		return c.startWithVersions(ctx, found, func() error { return nil })
	})
}

// Wait implements worker.Controller. The task never ends by itself.
func (c filesController) Wait(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// Shutdown implements worker.Controller. It removes the container, so that nothing is copied after the task has ended,
// and then looks for the changes.
func (c filesController) Shutdown(ctx context.Context) error {
	found, err := c.inspect(ctx)
	if err != nil {
		return err
	}
	if found != nil {
		if err := c.containers.remove(ctx, found.ID); err != nil {
			return err
		}
		c.versions.release(c.id)
		c.versions.dropUnused(ctx, found.Mounts)
		c.engineVolumes.changed()
	}
	return errors.Join(c.clusterVolumes.TaskStopped(c.id), c.sandbox.remove(ctx))
}

// isForFiles reports whether a container is that of a files task.
func isForFiles(c container.Summary) bool {
	return c.State == container.StateCreated && c.Labels[state.LabelLasting] != ""
}

// disregard makes the inventory forget that a container uses its volumes. A files task needs that to find out whether
// its versions are the right ones, because a version in use is preferred.
func (inv *inventory) disregard(id string) {
	for name, users := range inv.users {
		inv.users[name] = slices.DeleteFunc(users, func(u volumeUser) bool { return u.summary.ID == id })
	}
	for _, c := range inv.sorted() {
		inv.add(c)
	}
}

// wholeVolumes is the directory in which a files task has the volumes that the service mounts single files of.
const wholeVolumes = "/.meshswarm-volumes"

// prepareForFiles adds state.LabelLasting to a spec, and mounts the whole volume of each single file of a project.
func prepareForFiles(spec *swarm.ContainerSpec) {
	targets := map[string]string{}
	for _, m := range slices.Clone(spec.Mounts) {
		if m.Source == "" || m.ReadOnly {
			continue
		}
		targets[path.Clean(m.Target)] = ""
		if !state.IsSeededFile(m) {
			continue
		}
		whole := ownMount(m.Source)
		whole.Target = path.Join(wholeVolumes, m.Source)
		targets[path.Clean(m.Target)] = path.Join(whole.Target, m.VolumeOptions.Subpath)
		if !slices.ContainsFunc(spec.Mounts, func(o mount.Mount) bool { return o.Target == whole.Target }) {
			spec.Mounts = append(spec.Mounts, whole)
		}
	}
	text, _ := json.Marshal(targets) // plain data
	labels := map[string]string{}
	maps.Copy(labels, spec.Labels)
	labels[state.LabelLasting] = string(text)
	spec.Labels = labels
}
