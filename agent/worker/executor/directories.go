package executor

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state"
)

// directoriesFile, in the data directory, outlives the node's membership, as the directories do.
const directoriesFile = "directories.json"

// directories remembers which directories of this machine were created for the bind mounts of tasks.
type directories struct {
	file string
	log  *slog.Logger

	mu sync.Mutex
}

// load returns the records. A damaged file is set aside: the directories then count as the user's.
func (d *directories) load() (all []state.DataPath, _ error) {
	err := jsonfile.Read(d.file, &all)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return all, nil
	}
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return nil, err
	}
	d.log.Error("the record of the directories that were created for tasks is damaged: they no longer tie their "+
		"services to this node", "file", d.file, "err", err)
	return nil, jsonfile.SetAside(d.file)
}

// note records which directories the engine is about to create for a task's bind mounts, including missing parents. It
// also marks recorded directories as used if the task writes to them. A path that this account cannot look at counts as
// created.
func (d *directories) note(t *state.Task, spec *swarm.ContainerSpec) error {
	binds := state.Binds(spec)
	if len(binds) == 0 {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	old, err := d.load()
	if err != nil {
		return err
	}
	all := slices.Clone(old)
	find := func(dir string) int {
		return slices.IndexFunc(all, func(p state.DataPath) bool { return p.Path == dir })
	}
	for _, m := range binds {
		creates := m.BindOptions != nil && m.BindOptions.CreateMountpoint && !filesystem.OnNetwork(m.Source)
		for dir := m.Source; creates && dir != filepath.Dir(dir) && !visible(dir); dir = filepath.Dir(dir) {
			if find(dir) < 0 {
				all = append(all,
					state.DataPath{Kind: state.PathDirectory, Path: dir, Created: time.Now().Unix(), Unused: true})
			}
		}
		leavesData := !m.ReadOnly && t.Slot > 0 // global tasks never move
		if i := find(m.Source); i >= 0 && all[i].Unused && leavesData {
			all[i].Service, all[i].Slot = t.ServiceName, t.Slot
			all[i].Unused = false
		}
	}
	if slices.Equal(old, all) {
		return nil
	}
	return durable.WriteJSON(d.file, all[max(0, len(all)-state.MaxVolumes):])
}

// withData returns the recorded directories that exist, and that tasks write to.
func (d *directories) withData() ([]state.DataPath, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	all, err := d.load()
	var out []state.DataPath
	for _, p := range all {
		if _, err := os.Lstat(p.Path); !p.Unused && !errors.Is(err, fs.ErrNotExist) {
			out = append(out, p)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read which directories were created for tasks: %w", err)
	}
	return out, nil
}

// isPlaceholder reports whether a path is a directory that was created for a task, and has stayed empty and unused.
func (d *directories) isPlaceholder(path string) (bool, error) {
	d.mu.Lock()
	all, err := d.load()
	d.mu.Unlock()
	if !slices.ContainsFunc(all, func(p state.DataPath) bool { return p.Path == path && p.Unused }) {
		return false, err
	}
	filled, err := hasEntries(path)
	return err == nil && !filled, nil // a directory that cannot be listed may have files
}

func visible(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func hasEntries(dir string) (bool, error) {
	f, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if _, err = f.Readdirnames(1); err == io.EOF {
		return false, nil
	}
	return err == nil, err
}
