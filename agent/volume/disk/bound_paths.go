package disk

import (
	"context"
	"path/filepath"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// boundPaths says which paths of the machine the mounts of containers show.
type boundPaths struct {
	// own are the result of ownDirs, and devices has the paths of the volumes with `o: bind`, by their names.
	own     []string
	devices map[string]string
}

func (d *Disk) boundPaths(ctx context.Context) (boundPaths, error) {
	own, err := d.ownDirs(ctx)
	if err != nil {
		return boundPaths{}, err
	}
	list, err := d.api.VolumeList(ctx, volume.ListOptions{})
	if err != nil {
		return boundPaths{}, reason.Errorf("list volumes: %w", err)
	}

	devices := map[string]string{}
	for _, v := range list.Volumes {
		devices[v.Name] = state.BoundDevice(&mount.Driver{Name: v.Driver, Options: v.Options})
	}
	return boundPaths{own, devices}, nil
}

// of returns the resolved path of the user's files that a container's mount shows, or "" for any other mount.
func (b boundPaths) of(c container.Summary, m container.MountPoint) string {
	source := b.devices[m.Name]
	if m.Type == mount.TypeBind {
		source = m.Source
	}
	if source == "" || c.Labels[labelCopier] != "" {
		return ""
	}

	source = filesystem.Resolve(filepath.Clean(source))
	if isInAny(source, b.own) {
		return ""
	}
	return source
}
