package engine

import (
	"context"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/errdefs"
)

// ContainersPrune implements Docker's container backend.
func (e *Engine) ContainersPrune(_ context.Context, f filters.Args) (*container.PruneReport, error) {
	out := &container.PruneReport{}
	e.mu.Lock()
	var ids []string
	for id, c := range e.containers {
		if !c.Running && f.MatchKVList("label", c.Config.Labels) {
			ids = append(ids, id)
		}
	}
	e.mu.Unlock()
	for _, id := range ids {
		if err := e.ContainerRm(id, &backend.ContainerRmConfig{}); err != nil {
			return out, err
		}
		out.ContainersDeleted = append(out.ContainersDeleted, id)
	}
	return out, nil
}

// Prune implements Docker's volume backend: unused anonymous volumes, and all unused ones with the filter all.
func (v *volumes) Prune(_ context.Context, f filters.Args) (*volume.PruneReport, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	all, err := f.GetBoolOrDefault("all", false)
	if err != nil {
		return nil, errdefs.InvalidParameter(err)
	}
	out := &volume.PruneReport{}
	for _, name := range slices.Sorted(maps.Keys(v.all)) {
		x := v.all[name]
		if len(x.Users) > 0 || !x.Anonymous && !all || !f.MatchKVList("label", x.Labels) {
			continue
		}
		size := sizeOf(x.dir)
		if err := v.removeLocked(x); err != nil {
			return out, err
		}
		out.VolumesDeleted, out.SpaceReclaimed = append(out.VolumesDeleted, name), out.SpaceReclaimed+uint64(size)
	}
	return out, nil
}
