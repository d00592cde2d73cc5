package disk

import (
	"context"
	"crypto/rand"
	"path/filepath"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// stagedPath is a path of the machine that is being restored. Its files are in Stage until they are committed.
type stagedPath struct {
	// Path is as tasks name it, and Target is that path without links.
	Path   string `json:"path"`
	Target string `json:"target"`
	Stage  string `json:"stage"`
	File   bool   `json:"file,omitempty"`
}

func (p stagedPath) step(do copier.Action) copier.Step {
	return copier.Step{Do: do, Path: p.Target, Stage: p.Stage, File: p.File}
}

// isFree reports whether a restore would overwrite nothing at the path.
func (p stagedPath) isFree(found copier.Found) bool {
	return found.Missing > 0 || (found.Empty && (p.File || found.Type.IsDir()))
}

func (p stagedPath) occupied() error {
	return reason.Errorf("%s %w with other files, and is never overwritten: move it away first, or restore into "+
		"another directory with `meshswarm volume restore --as DIRECTORY`", reason.Private(p.Path), ErrExists)
}

// planStages checks that the paths among volumes can be restored, and chooses their stages. It changes nothing. It
// returns the volumes that are to be filled.
func (d *Disk) planStages(ctx context.Context, volumes []Volume) (fill []Volume, staged []stagedPath, _ error) {
	for _, v := range volumes {
		if d.paths[v.Name] == "" {
			fill = append(fill, v)
			continue
		}

		p := stagedPath{Path: d.paths[v.Name], File: v.isFile()}
		var err error
		if p.Target, err = d.resolveData(ctx, p.Path); err != nil {
			return nil, nil, err
		}
		found, err := d.step(ctx, p.step(copier.Look))
		switch {
		case err != nil:
			return nil, nil, reason.Errorf("look at %s: %w", reason.Private(p.Path), err)
		case !p.isFree(found) && v.Optional:
			continue
		case !p.isFree(found):
			return nil, nil, p.occupied()
		}

		levelsUp := found.Missing
		if p.File {
			levelsUp = max(levelsUp, 1)
		}
		if err := d.checkUnmounted(ctx, p, levelsUp > 0); err != nil {
			return nil, nil, err
		}

		dir := p.Target
		for range levelsUp {
			dir = filepath.Dir(dir)
		}
		p.Stage = filepath.Join(dir, filesystem.StagePrefix+rand.Text()[:12])
		v.path, v.stage = p.Target, p.Stage
		fill = append(fill, v)
		staged = append(staged, p)
	}
	return fill, staged, nil
}

// checkUnmounted fails if another restore to a path is under way, or if a running container would go on with the file
// or directory that was there before. isReplaced says that the restore creates a new one.
func (d *Disk) checkUnmounted(ctx context.Context, p stagedPath, isReplaced bool) error {
	if other := d.restoring(p.Target); other != "" {
		return reason.Errorf("%s %w, and is being restored", reason.Private(other), ErrExists)
	}
	if !isReplaced {
		return nil
	}

	list, err := d.api.ContainerList(ctx, container.ListOptions{})
	if err != nil {
		return reason.Errorf("list containers: %w", err)
	}
	bound, err := d.boundPaths(ctx)
	if err != nil {
		return err
	}

	for _, c := range list {
		mountsIt := func(m container.MountPoint) bool { return state.IsWithin(bound.of(c, m), p.Target) }
		if slices.ContainsFunc(c.Mounts, mountsIt) {
			return reason.Errorf("container %.12s still runs with %s, and would not see the restored files: stop its "+
				"service first", c.ID, reason.Private(p.Path))
		}
	}
	return nil
}

// restoring returns a path that is being restored, and lies at, above or below a path. It returns "" if there is none.
func (d *Disk) restoring(path string) string {
	for _, m := range d.marks() {
		for _, p := range m.Paths {
			if state.Overlap(path, p.Path) || state.Overlap(filesystem.Resolve(path), p.Target) {
				return p.Path
			}
		}
	}
	return ""
}

// CheckBinds returns an error while one of a task's bind mounts would show an unfinished restore.
func (d *Disk) CheckBinds(binds []mount.Mount) error {
	for _, m := range binds {
		if m.Source == "/" && m.ReadOnly { // the task monitors the machine
			continue
		}
		if path := d.restoring(m.Source); path != "" {
			return reason.Errorf("waits for the restore of %s", reason.Private(path))
		}
	}
	return nil
}

// publish gives the staged files of a mark their places. Once it has begun, the mark records that, and discard finishes
// the work too: a path is never left with only some of its files.
func (d *Disk) publish(ctx context.Context, m *mark) error {
	if len(m.Paths) == 0 {
		return nil
	}

	if !m.Publishing {
		if err := d.checkStaged(ctx, m); err != nil {
			return err
		}
		m.Publishing = true
		if err := durable.WriteJSON(d.markPath(m.Tag), m); err != nil {
			return reason.Errorf("record the end of a restore: %w", err)
		}
	}
	return d.eachPath(ctx, m, copier.Publish)
}

// checkStaged fails unless all stages of a mark exist, and their paths are still free.
func (d *Disk) checkStaged(ctx context.Context, m *mark) error {
	for _, p := range m.Paths {
		found, err := d.step(ctx, p.step(copier.Look))
		switch {
		case err != nil:
			return reason.Errorf("look at %s: %w", reason.Private(p.Path), err)
		case !found.Staged:
			return missingPath{reason.Errorf("the restored files of %s have been removed", reason.Private(p.Path))}
		case !p.isFree(found):
			return reason.Errorf("%s %w: it has got other files during the restore; move those away",
				reason.Private(p.Path), ErrExists)
		}
	}
	return nil
}

// unstage removes the stages of a mark.
func (d *Disk) unstage(ctx context.Context, m *mark) error {
	if m.Publishing {
		return d.publish(ctx, m)
	}
	return d.eachPath(ctx, m, copier.Unstage)
}

func (d *Disk) eachPath(ctx context.Context, m *mark, do copier.Action) error {
	for _, p := range m.Paths {
		if _, err := d.step(ctx, p.step(do)); err != nil {
			return reason.Errorf("end the restore of %s: %w", reason.Private(p.Path), err)
		}
	}
	return nil
}

// what names the volumes and paths of a mark in a message.
func (m *mark) what() reason.Message {
	if len(m.Volumes) == 0 && len(m.Paths) > 0 {
		return reason.Sprintf("%s", reason.Private(m.Paths[0].Path))
	}
	return reason.Public(nameVolumes(m.Volumes))
}
