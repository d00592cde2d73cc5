package docker

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// A volume that stands for a directory of a project (state.LabelProjectPath) gets nothing from the image, so it would
// be root's, and lack its subpaths. Each directory that a task mounts is therefore created for the task's user, and is
// writable for all users, as the directories of a laptop are in Docker Desktop.

// projectDirectories returns the directories in a mount's volume that have to exist: its own, and the mount points of
// other such volumes in it.
func projectDirectories(m mount.Mount, all []mount.Mount) []string {
	own := path.Clean(m.VolumeOptions.Subpath)
	dirs := []string{own}
	for _, o := range all {
		name, below := strings.CutPrefix(path.Clean(o.Target), path.Clean(m.Target)+"/")
		if below && state.ProjectPath(o) != "" {
			dirs = append(dirs, path.Join(own, name))
		}
	}
	return dirs
}

// isDirectoryIn reports whether a mount is a directory inside a seeded volume, which the seed may lack.
func isDirectoryIn(m mount.Mount) bool {
	return m.VolumeOptions.Subpath != "" && !state.IsSeededFile(m)
}

// prepareProject creates those directories, through a container that is never started.
func (tv *taskVolumes) prepareProject(ctx context.Context, spec *swarm.ContainerSpec) error {
	var mounts []mount.Mount
	var dirs []string
	for _, m := range spec.Mounts {
		if state.ProjectPath(m) == "" || state.IsSeeded(m) && !isDirectoryIn(m) {
			continue
		}
		v, err := tv.e.api.VolumeInspect(ctx, m.Source)
		if err != nil {
			return wrap("inspect volume "+m.Source, err)
		}
		at := "/meshswarm-" + strconv.Itoa(len(mounts))
		mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Source: m.Source, Target: at,
			VolumeOptions: &mount.VolumeOptions{NoCopy: true}})
		for _, dir := range projectDirectories(m, spec.Mounts) {
			if filled, _ := hasEntries(path.Join(v.Mountpoint, dir)); !filled {
				dirs = append(dirs, path.Join(at, dir))
			}
		}
	}
	if len(dirs) == 0 {
		return nil
	}
	made, err := tv.createIdle(ctx, spec.User, mounts)
	if err != nil {
		return wrap("create a container to prepare its volumes", err)
	}
	return cmp.Or(tv.e.makeDirectories(ctx, made.ID, dirs), tv.e.removeContainer(ctx, made.ID))
}

// makeDirectories creates the directories that a container lacks in its volumes.
func (e *Executor) makeDirectories(ctx context.Context, id string, dirs []string) error {
	e.preparing.Lock()
	defer e.preparing.Unlock()
	found, err := e.inspectContainer(ctx, id)
	if err != nil {
		return wrap("inspect container", err)
	}
	user, group, _ := strings.Cut(found.Config.User, ":")
	uid, gid, named := owner(user, group)
	var missing []string
	for _, dir := range dirs {
		for ; dir != "/"; dir = path.Dir(dir) {
			if untouched, err := e.untouched(ctx, id, dir); err != nil {
				return err
			} else if !untouched {
				break
			}
			missing = append(missing, dir)
		}
	}
	slices.Sort(missing)
	if len(missing) == 0 {
		return nil
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, dir := range slices.Compact(missing) {
		h := &tar.Header{Typeflag: tar.TypeDir, Name: dir[1:], Mode: 0o777, Uid: uid, Gid: gid, ModTime: time.Now()}
		if err := w.WriteHeader(h); err != nil {
			return fmt.Errorf("pack %s: %w", dir, err)
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	err = e.api.CopyToContainer(ctx, id, "/", bytes.NewReader(archive.Bytes()),
		container.CopyToContainerOptions{CopyUIDGID: named != nil})
	if err != nil && named != nil { // Docker cannot look up every user that it can run
		err = e.api.CopyToContainer(ctx, id, "/", &archive, container.CopyToContainerOptions{})
	}
	return wrap("create the directories of its volumes", err)
}

// untouched reports whether a directory is missing, or is the top of a volume that is as the engine has created it.
func (e *Executor) untouched(ctx context.Context, id, dir string) (bool, error) {
	info, err := e.api.ContainerStatPath(ctx, id, dir)
	if cerrdefs.IsNotFound(err) {
		return true, nil
	} else if err != nil || path.Dir(dir) != "/" || info.Mode.Perm() != 0o755 {
		return false, wrap("look at the directories of its volumes", err)
	}
	filled, err := e.hasFiles(ctx, id, dir)
	return !filled, err
}
