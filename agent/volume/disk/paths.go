package disk

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// containerdDir has the images and containers of a Docker with containerd's image store.
const containerdDir = "/var/lib/containerd"

// mountsDir is where a copier's container has its mounts.
const mountsDir = "/volumes/"

// missingPath is the error for a path of the machine that does not exist. It matches ErrNoVolume.
type missingPath struct{ error }

func (e missingPath) Unwrap() error      { return e.error }
func (missingPath) Is(target error) bool { return target == ErrNoVolume }

// ownDirs returns the directories of the node and of its engine. No snapshot has their files, and no restore writes
// there.
func (d *Disk) ownDirs(ctx context.Context) (dirs []string, _ error) {
	info, err := d.helpers.Engine(ctx)
	for _, dir := range []string{d.cfg.DataDir, d.cfg.Dir, info.DockerRootDir, containerdDir} {
		if dir != "" {
			dirs = append(dirs, filesystem.Resolve(dir))
		}
	}
	return dirs, err
}

func isInAny(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return state.IsWithin(path, dir) })
}

// resolveData is filesystem.Resolve for a path with data of tasks.
func (d *Disk) resolveData(ctx context.Context, path string) (string, error) {
	if !filepath.IsAbs(path) || filepath.Clean(path) == "/" {
		return "", reason.Errorf("%q is not an absolute path below /", reason.Private(path))
	}

	target := filesystem.Resolve(filepath.Clean(path))
	own, err := d.ownDirs(ctx)
	if err == nil && isInAny(target, own) {
		err = reason.Errorf("%s is in the storage of the node or of its container engine, which no backup or "+
			"restore touches", reason.Private(path))
	}
	return target, err
}

// describePath is Describe for a path of the machine.
func (d *Disk) describePath(ctx context.Context, name string) (Volume, error) {
	path := d.paths[name]
	target, err := d.resolveData(ctx, path)
	if err != nil {
		return Volume{}, err
	}

	var found copier.Found
	switch info, err := os.Stat(target); {
	case err == nil:
		found.Type = info.Mode().Type()
	case errors.Is(err, fs.ErrNotExist):
		found.Missing = 1
	default: // tasks may get further than the node's account
		if found, err = d.step(ctx, copier.Step{Do: copier.Look, Path: target}); err != nil {
			return Volume{}, reason.Errorf("look at %s: %w", reason.Private(path), err)
		}
	}

	v := Volume{Name: name, Labels: map[string]string{snapshot.LabelPath: path}, path: target}
	switch {
	case found.Missing > 0:
		return v, missingPath{reason.Errorf("%s does not exist", reason.Private(path))}
	case found.Type.IsRegular():
		v.Labels[snapshot.LabelFile] = "true"
	case !found.Type.IsDir():
		return v, reason.Errorf("%s is neither a directory nor a file", reason.Private(path))
	}
	return v, nil
}

// IsEmpty reports whether tasks would find a path of the machine empty or missing. They may get further than the node's
// account.
func (d *Disk) IsEmpty(ctx context.Context, path string) (bool, error) {
	found, err := d.step(ctx, copier.Step{Do: copier.Look, Path: filesystem.Resolve(path)})
	if err != nil {
		return false, reason.Errorf("look at %s: %w", reason.Private(path), err)
	}
	return found.Empty || found.Missing > 0, nil
}

func (v Volume) isFile() bool { return v.Labels[snapshot.LabelFile] == "true" }

// locatePath returns where a copier finds a path, and the mount for that. Only a stage can be written to.
func (d *Disk) locatePath(ctx context.Context, v Volume, isBuiltin bool) (copier.Volume, mount.Mount, error) {
	if v.stage != "" {
		m, inCopier := reach(v.Name, v.stage, readWrite, isBuiltin)
		return copier.Volume{Name: cmp.Or(v.From, v.Name), Dir: inCopier(v.stage), Stage: true}, m, nil
	}

	m := mount.Mount{Type: mount.TypeBind, Source: v.path, Target: mountsDir + v.Name, ReadOnly: true}
	at, err := d.onMachine(ctx, v)
	if err != nil {
		return at, m, err
	}

	if isBuiltin {
		at.Owner, err = d.ownerSeen(ctx, v.path)
		if _, hidden := os.Stat(v.path); hidden != nil { // this engine refuses a source that it cannot see
			m.Source = visibleDir(v.path)
		}
	} else {
		at.Dir = m.Target
	}
	return at, m, err
}

// onMachine returns how a process that sees the machine's file system reads a result of describePath.
func (d *Disk) onMachine(ctx context.Context, v Volume) (copier.Volume, error) {
	at := copier.Volume{Name: v.Name, Dir: v.path, Machine: true}
	if v.isFile() {
		at.File = filepath.Base(v.Labels[snapshot.LabelPath])
	}

	own, err := d.ownDirs(ctx)
	for _, dir := range own {
		if st := (unix.Stat_t{}); unix.Stat(dir, &st) == nil {
			at.Skip = append(at.Skip, copier.FileID{Device: uint64(st.Dev), Inode: st.Ino})
		}
	}
	return at, err
}

// visibleDir returns the nearest directory above a path that exists, and that the node's account can see.
func visibleDir(path string) string {
	dir := filepath.Dir(path)
	if info, err := os.Stat(dir); dir != "/" && (err != nil || !info.IsDir()) {
		return visibleDir(dir)
	}
	return dir
}

// reach returns the mount through which a copier gets at a path that may not exist, and a function that translates
// paths in that mount.
func reach(name, path string, write, isBuiltin bool) (mount.Mount, func(string) string) {
	m := mount.Mount{Type: mount.TypeBind, Source: visibleDir(path), Target: mountsDir + name, ReadOnly: !write}
	return m, func(at string) string {
		if isBuiltin || at == "" {
			return at
		}
		return filepath.Join(m.Target, strings.TrimPrefix(at, m.Source))
	}
}

// step has a copier carry out a step, whose paths are resolved paths of the machine.
func (d *Disk) step(ctx context.Context, s copier.Step) (copier.Found, error) {
	info, err := d.helpers.Engine(ctx)
	if err != nil {
		return copier.Found{}, err
	}

	outer := s.Path
	if s.Stage != "" && !state.IsWithin(s.Stage, s.Path) {
		outer = s.Stage
	}
	m, inCopier := reach("path", outer, s.Do != copier.Look, info.Builtin())
	s.Path = inCopier(s.Path)
	s.Stage = inCopier(s.Stage)

	p, err := d.launch(ctx, func(*process) ([]mount.Mount, error) { return []mount.Mount{m}, nil })
	if err != nil {
		return copier.Found{}, err
	}
	defer p.close()

	if err := p.request(copier.Request{Step: &s}); err != nil {
		return copier.Found{}, err
	}
	result, err := p.result(ctx)
	return result.Found, err
}

// writesToPaths returns a function that reports whether a container can write at, above or below one of the paths that
// names stand for.
func (d *Disk) writesToPaths(ctx context.Context, names []string) (func(container.Summary) bool, error) {
	var paths []string
	for _, name := range names {
		if path := d.paths[name]; path != "" {
			paths = append(paths, path, filesystem.Resolve(path))
		}
	}
	if len(paths) == 0 {
		return func(container.Summary) bool { return false }, nil
	}

	bound, err := d.boundPaths(ctx)
	return func(c container.Summary) bool {
		return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool {
			if !m.RW {
				return false
			}
			source := bound.of(c, m)
			return source != "" && slices.ContainsFunc(paths, func(p string) bool { return state.Overlap(source, p) })
		})
	}, err
}
