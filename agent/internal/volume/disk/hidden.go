package disk

import (
	"context"
	"path"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Hidden is a path inside a volume's mount that is in an anonymous volume instead.
type Hidden struct{ Container, Path, Volume string }

// Hiding returns the paths inside volumes that the images of their running writers declare as a VOLUME. It leaves out
// the anonymous volumes that users have asked for, as is common for node_modules, unless they are kept for their data.
func (d *Disk) Hiding(ctx context.Context, names []string) (out []Hidden, err error) {
	list, err := d.api.ContainerList(ctx, container.ListOptions{})
	if err != nil {
		return nil, reason.Errorf("list containers: %w", err)
	}
	for _, c := range list {
		if len(hiddenPaths(c.Mounts, nil, names)) == 0 {
			continue
		}
		found, err := d.api.ContainerInspect(ctx, c.ID)
		if cerrdefs.IsNotFound(err) {
			continue
		} else if err != nil {
			return nil, reason.Errorf("inspect container %.12s: %w", c.ID, err)
		}
		for _, h := range hiddenPaths(c.Mounts, found.HostConfig.Mounts, names) {
			h.Container = strings.TrimPrefix(found.Name, "/")
			out = append(out, h)
		}
	}
	return out, nil
}

// hiddenPaths returns the paths at which an image's VOLUME covers a part of one of the named volumes, in a container
// with the mounts mounted. asked lists the mounts that the user has requested.
func hiddenPaths(mounted []container.MountPoint, asked []mount.Mount, names []string) (out []Hidden) {
	for _, outer := range mounted {
		if !outer.RW || !slices.Contains(names, outer.Name) {
			continue
		}
		for _, inner := range mounted {
			at := path.Clean(inner.Destination)
			wanted := slices.ContainsFunc(asked, func(m mount.Mount) bool { return path.Clean(m.Target) == at })
			fromImage := (anonymous(inner.Name) && !wanted) || state.IsKept(inner.Name)
			if fromImage && strings.HasPrefix(at, path.Clean(outer.Destination)+"/") {
				out = append(out, Hidden{Path: at, Volume: outer.Name})
			}
		}
	}
	return out
}
