package swarmtest

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// users returns the containers that mount a volume or directory, including those of ended tasks.
func (e *engine) users(source string) []Container {
	return slices.DeleteFunc(e.existing(), func(c Container) bool {
		return !slices.ContainsFunc(c.Mounts, func(m Mount) bool { return m.Source == source })
	})
}

// volumeIdle implements volume.Config.Idle.
func (e *engine) volumeIdle(ctx context.Context, name string) error {
	for _, c := range e.users(name) {
		if c.Running() {
			return fmt.Errorf("volume %s is in use by task %s", name, c.Task.Task.ID)
		}
	}
	return e.call(ctx)
}

// freeVolume removes the containers that mount a volume, unless one of them is running.
func (e *engine) freeVolume(ctx context.Context, name string) error {
	if err := e.volumeIdle(ctx, name); err != nil {
		return err
	}

	for _, c := range e.users(name) {
		if err := e.Remove(ctx, c.Task.Task.ID); err != nil {
			return err
		}
	}
	return nil
}

// HasVolume implements volume.Engine.
func (e *engine) HasVolume(ctx context.Context, name string) (bool, error) {
	return slices.ContainsFunc(e.node.disk.all(), func(v memoryVolume) bool { return v.Name == name }), e.call(ctx)
}

// createVolume creates a volume for a user, unless it exists.
func (e *engine) createVolume(
	ctx context.Context, name string, labels map[string]string,
) ([]state.EngineVolume, error) {
	d := e.node.disk
	if err := d.fault.pass(ctx); err != nil {
		return nil, err
	}

	defer d.changed()
	var created state.EngineVolume
	created.Name, created.Driver = name, "local"
	return []state.EngineVolume{created}, d.mountVolume(name, labels)
}

func (e *engine) listVolumes() (list []state.EngineVolume) {
	for _, v := range e.node.disk.all() {
		var listed state.EngineVolume
		listed.Name, listed.Driver = v.Name, "local"
		listed.Labels = v.Labels

		for _, c := range e.users(v.Name) {
			user := c.Task.Task.Name()
			if !c.Running() {
				user += " (stopped)"
			}
			listed.UsedBy = append(listed.UsedBy, user)
		}

		list = append(list, listed)
	}
	return list
}

// PruneContainers is `docker container prune` on the node.
func (n *Node) PruneContainers() {
	for _, c := range n.engine.existing() {
		if !c.Running() {
			n.swarm.Must(n.engine.Remove(n.swarm.Context(), c.Task.Task.ID))
		}
	}
}

// DataVolumes and the next two methods are for the node's facts. The node asks every 20 s, and when a task is
// prepared or has ended. Only then does it learn that a task has written to an unnamed volume.
func (e *engine) DataVolumes(ctx context.Context) ([]state.Volume, error) {
	if err := e.call(ctx); err != nil {
		return nil, err
	}
	return e.node.disk.list(), nil
}

func (e *engine) unnamedPaths() []state.DataPath {
	kept := e.node.disk.keptPaths()
	for i, p := range kept {
		kept[i].Provisional = p.Unused && len(e.users(p.Volume)) > 0
	}

	var dropped []state.DataPath
	for _, c := range e.running() {
		for _, m := range c.Mounts {
			p := state.DataPath{Kind: state.PathDropped, Path: m.Target, Service: c.Task.Task.ServiceName}
			if m.Source == "" && c.Task.ServiceLabels[state.LabelStack] != "" && !slices.Contains(dropped, p) {
				dropped = append(dropped, p)
			}
		}
	}
	slices.SortFunc(dropped, func(a, b state.DataPath) int { return cmp.Compare(a.Service+a.Path, b.Service+b.Path) })

	return append(kept, dropped...)
}

func (e *engine) VolumesDir() string { return "" }
