package engine

import (
	"context"
	"maps"
	"net/http"
	"slices"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/agent/engine/images"
)

// ContainersPrune implements Docker's container backend.
func (e *Engine) ContainersPrune(_ context.Context, f filters.Args) (*container.PruneReport, error) {
	out := &container.PruneReport{}
	e.mu.Lock()
	var ids []string
	for id, c := range e.containers {
		if !c.Running && selects(f, c.Config.Labels, c.Created) {
			ids = append(ids, id)
		}
	}
	e.mu.Unlock()
	for _, id := range ids {
		size := e.writtenBytes(id)
		err := e.ContainerRm(id, &backend.ContainerRmConfig{})
		if cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err) { // removed or started meanwhile
			continue
		}
		if err != nil {
			return out, err
		}
		out.ContainersDeleted = append(out.ContainersDeleted, id)
		out.SpaceReclaimed += uint64(size)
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
		if len(x.Users) > 0 || !x.Anonymous && !all || !selects(f, x.Labels, x.Created) {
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

func (r imageRoutes) prune(_ context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
	f := filtersOf(req)
	keep := func(i images.Image) bool { return !selects(f, i.Config.Config.Labels, i.Created) }
	freed, removed, err := r.images.Prune(keep, is(f, "dangling", true))
	if err != nil {
		return err
	}
	report := image.PruneReport{ImagesDeleted: removed, SpaceReclaimed: uint64(freed)}
	return httputils.WriteJSON(w, http.StatusOK, report)
}
