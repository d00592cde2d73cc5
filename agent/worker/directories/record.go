// Package directories records the paths of a node's machine in which tasks keep data. The node reports them, and so
// ties the tasks to itself: another node may have the same path, but with other files or none. It also notices a
// path that has vanished, as when its disk is not mounted (vanished.go).
//
// state.DataOf says which paths are data. This package only reads the machine, through Config.Look.
package directories

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// File, in the data directory, has the record. It outlives the node's membership, as the directories do.
const File = "directories.json"

// firstFiles is how long a path counts as having files after a task has first mounted it. The node may be lost before
// it has seen them.
const firstFiles = time.Minute

// Config is what a Record needs.
type Config struct {
	// File is the path of the record.
	File string
	// Look returns what is at a path. The default is the function Look.
	Look func(path string) Found
	// IsEmpty reports whether a path that is Closed is empty or missing for tasks. It is called only if another
	// directory has taken the place of one with files. The default takes it for empty.
	IsEmpty func(ctx context.Context, path string) (bool, error)
	// Level returns the swarm's level. The default is this program's.
	Level  func() int
	Logger *slog.Logger
}

// Record has the paths that tasks write to, and the directories that were created for tasks. All methods are safe for
// concurrent use.
type Record struct {
	cfg Config

	mu sync.Mutex // held while the file is read and written
}

// entry is a path in the File. It has a Service once a task has mounted it for writing, and is Unused until it ties
// that service for good.
type entry struct {
	state.DataPath
	// Adopted is set if a path outside the project had files before a task mounted it.
	Adopted bool `json:"Adopted,omitempty"`
	// ID and Above are those of Found, while the path has files. They stay if it vanishes.
	ID    string   `json:"ID,omitempty"`
	Above []string `json:"Above,omitempty"`
}

func (e entry) hasWriter() bool { return e.Service != "" || !e.Unused }

// rank orders the uses of a path. The entry names the first task with the highest.
func (e entry) rank() int {
	switch {
	case e.Slot > 0:
		return 2
	case e.hasWriter():
		return 1
	}
	return 0
}

func (e entry) isNew() bool { return time.Since(time.Unix(e.Created, 0)).Abs() < firstFiles }

// New returns a Record, which reads its file when it is used.
func New(cfg Config) *Record {
	if cfg.Look == nil {
		cfg.Look = Look
	}
	if cfg.IsEmpty == nil {
		cfg.IsEmpty = func(context.Context, string) (bool, error) { return true, nil }
	}
	if cfg.Level == nil {
		cfg.Level = func() int { return state.Level }
	}
	return &Record{cfg: cfg}
}

// Note records the paths of a task whose templates are filled in. Call it before the engine creates the missing ones,
// and for a task that the node finds running.
func (r *Record) Note(t state.AssignedTask) error {
	created := r.toBeCreated(t)
	found := slices.Concat(r.written(t), created)
	if len(found) == 0 {
		return nil
	}

	if err := r.noticeRemovals(created); err != nil {
		return err
	}

	return r.edit(func(all []entry) []entry {
		for _, e := range found {
			if i := index(all, e.Path); i < 0 {
				all = append(all, e)
			} else if e.rank() > all[i].rank() {
				all[i] = e
			}
		}
		return all
	})
}

// written returns an entry for each path on the machine's own disks in which a task writes data.
func (r *Record) written(t state.AssignedTask) (all []entry) {
	spec := &swarm.ServiceSpec{TaskTemplate: t.Spec}
	spec.Name, spec.Labels = t.Task.ServiceName, t.ServiceLabels

	for _, d := range state.DataOf(spec, nil) {
		if d.Path == "" || d.ReadOnly || !d.IsOwn() {
			continue
		}

		found := r.cfg.Look(d.Path)
		if found.OnNetwork || found.Content == Special {
			continue
		}

		e := newEntry(d.Path)
		e.Service, e.Slot = t.Task.ServiceName, t.Task.Slot
		e.Adopted = found.mayHaveFiles() && d.Kind != state.DataProject
		all = append(all, r.renewed(e, found))
	}

	return all
}

// toBeCreated returns an entry for each directory that the engine is about to create for a task, including the missing
// ones above it.
func (r *Record) toBeCreated(t state.AssignedTask) (all []entry) {
	for _, m := range state.Binds(t.Spec.ContainerSpec) {
		if m.BindOptions == nil || !m.BindOptions.CreateMountpoint {
			continue
		}

		for dir := m.Source; dir != path.Dir(dir); dir = path.Dir(dir) {
			if found := r.cfg.Look(dir); found.Content != Missing || found.OnNetwork {
				break
			}
			all = append(all, newEntry(dir))
		}
	}
	return all
}

// noticeRemovals renews the entries at or below directories that are about to be created. Afterwards, a path that was
// removed in place would seem to have been replaced.
func (r *Record) noticeRemovals(created []entry) error {
	all, err := r.read()
	if err != nil {
		return err
	}

	looks := map[string]Found{}
	for _, e := range all {
		if slices.ContainsFunc(created, func(dir entry) bool { return state.IsWithin(e.Path, dir.Path) }) {
			looks[e.Path] = r.cfg.Look(e.Path)
		}
	}

	r.renew(looks)
	return nil
}

func newEntry(at string) entry {
	return entry{Kind: state.PathDirectory, Path: at, Created: time.Now().Unix(), Unused: true}
}

// mayTie reports whether a path with files ties its writer. Global tasks never move. A leader of the last release would
// upload an adopted path, however large it is.
func (r *Record) mayTie(e entry) bool {
	return e.Slot > 0 && (!e.Adopted || feature.AllPaths.At(r.cfg.Level()))
}

// renewed returns an entry after a look at its path.
func (r *Record) renewed(e entry, found Found) entry {
	if e.isReplaced(found) {
		return e
	}

	if found.mayHaveFiles() && r.mayTie(e) {
		e.Unused = false
	}
	return e.identified(found)
}

// Paths looks at the recorded paths again, and returns those that tie their tasks. A path that has vanished still
// does, or its task would start empty on another node. Call it regularly.
func (r *Record) Paths() (paths []state.DataPath, _ error) {
	all, err := r.read()
	if err != nil {
		return nil, err
	}

	looks := map[string]Found{}
	for _, e := range all {
		if !e.hasWriter() {
			continue
		}

		found := r.cfg.Look(e.Path)
		looks[e.Path] = found

		e = r.renewed(e, found)
		if r.ties(e, found) {
			e.Unused = false
			paths = append(paths, e.DataPath)
		}
	}

	r.renew(looks)
	return paths, nil
}

// ties reports whether a renewed entry ties its writer to this node.
func (r *Record) ties(e entry, found Found) bool {
	switch {
	case found.OnNetwork:
		return false
	case e.isReplaced(found):
		return r.mayTie(e)
	case found.Content == Missing:
		return false
	}
	return !e.Unused || (e.isNew() && r.mayTie(e))
}

// renew stores what looks at paths have found. If that fails, the next look tries again.
func (r *Record) renew(looks map[string]Found) {
	err := r.edit(func(all []entry) []entry {
		for i, e := range all {
			if found, ok := looks[e.Path]; ok {
				all[i] = r.renewed(e, found)
			}
		}
		return slices.DeleteFunc(all, func(e entry) bool { return looks[e.Path].OnNetwork })
	})
	if err != nil {
		r.cfg.Logger.Warn("record which directories have files", "err", err)
	}
}

// Source returns the node's answer for the source of a bind mount, given whether the path is present or missing. A
// directory that was created for a task, and has stayed empty and unused, is no reason to choose the node. A path
// that has vanished is, because its tasks wait for it there.
func (r *Record) Source(at string, seen state.BindSource) (state.BindSource, error) {
	all, err := r.read()
	i := index(all, at)
	if i < 0 {
		return seen, err
	}

	switch e := all[i]; {
	case !e.hasWriter() && r.cfg.Look(at).Content == Empty:
		return state.SourceDoubtful, nil
	case seen == state.SourceMissing && e.isReplaced(r.cfg.Look(at)):
		return state.SourcePresent, nil
	}
	return seen, nil
}

func index(all []entry, at string) int {
	return slices.IndexFunc(all, func(e entry) bool { return e.Path == at })
}

func (r *Record) read() ([]entry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.loadLocked()
}

// edit stores the entries that change returns, if they differ. It keeps the newest if there are too many.
func (r *Record) edit(change func([]entry) []entry) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	old, err := r.loadLocked()
	if err != nil {
		return err
	}

	all := change(slices.Clone(old))
	if state.SameJSON(old, all) {
		return nil
	}
	return durable.WriteJSON(r.cfg.File, all[max(0, len(all)-state.MaxVolumes):])
}

// loadLocked returns the entries. A damaged file is set aside.
func (r *Record) loadLocked() (all []entry, _ error) {
	err := jsonfile.Read(r.cfg.File, &all)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return all, nil
	}
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return nil, fmt.Errorf("read which directories have data of tasks: %w", err)
	}

	r.cfg.Logger.Error("the record of the directories with data of tasks is damaged: they tie their services to this "+
		"node again when a task mounts them", "file", r.cfg.File, "err", err)
	return nil, jsonfile.SetAside(r.cfg.File)
}
