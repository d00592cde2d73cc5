package executor

import (
	"cmp"
	"context"
	"path"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A volume that replaces a directory of a Compose project (state.LabelProjectPath) gets no files from the image, so it
// would belong to root, and lack its subpaths. Each directory that a task mounts is therefore created for the task's
// user, and is writable for all users, as the directories of a laptop are in Docker Desktop.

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

// needsMountPoints reports whether a mount has others inside it, for which the runtime cannot create directories.
func needsMountPoints(m mount.Mount, all []mount.Mount) bool {
	return m.ReadOnly && len(projectDirectories(m, all)) > 1
}

// isDirectoryIn reports whether a mount is a directory inside a seeded volume, which the seed may lack.
func isDirectoryIn(m mount.Mount) bool {
	return m.VolumeOptions.Subpath != "" && !state.IsSeededFile(m)
}

// prepareProject creates the missing directories in the task's project volumes, through a container that is never
// started.
func (tv *taskVolumes) prepareProject(ctx context.Context, spec *swarm.ContainerSpec) error {
	info, err := tv.engine.info(ctx)
	if err != nil {
		return err
	}
	var mounts []mount.Mount
	var dirs []string
	for _, m := range spec.Mounts {
		if state.ProjectPath(m) == "" {
			continue
		}
		if state.IsSeeded(m) && !isDirectoryIn(m) { // the seed provides it
			continue
		}
		if info.Podman && !needsMountPoints(m, spec.Mounts) { // see prepareMountPoints
			continue
		}
		v, err := tv.engine.api.VolumeInspect(ctx, m.Source)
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
	who, err := tv.serviceUser(ctx) // Docker may look a name up in the machine's /etc/passwd
	if err != nil {
		return err
	}
	made, err := tv.createIdle(ctx, spec.User, mounts)
	if err != nil {
		return wrap("create a container to prepare its volumes", err)
	}
	err = tv.directoryMaker.create(ctx, made.ID, dirs, who.Uid, who.Gid, info)
	return cmp.Or(err, tv.containers.remove(ctx, made.ID))
}
