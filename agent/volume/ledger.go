package volume

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state"
)

// LedgerFile, in LedgerConfig.Dir, has the storedLedger.
const LedgerFile = "volumes.json"

// Engine lists the node's volumes (executor.Executor).
type Engine interface {
	DataVolumes(ctx context.Context) ([]state.Volume, error)
	DataPaths(ctx context.Context) ([]state.DataPath, error)
	HasVolume(ctx context.Context, name string) (bool, error)
}

// LedgerConfig is what a Ledger needs. NewLedger calls none of its functions.
type LedgerConfig struct {
	NodeID      string
	Dir         string
	Engine      Engine
	Assignments func() state.Assignments
	// Needs asks the leader which of some volumes the swarm needs.
	Needs func(ctx context.Context, names []string) ([]state.VolumeNeed, error)
	// Changed is called when the node has to report its volumes again. It must not block.
	Changed func()
	Logger  *slog.Logger
}

// Ledger records which volumes with data the node has, and so notices one that vanishes: a disk was not mounted, or a
// prune went to the engine's own socket. An engine would silently create such a volume again.
//
// The node goes on reporting a vanished volume, so that the leader starts its tasks nowhere else, and Admit holds them
// back here. That ends when the volume is back, when a user removes it, or when no service awaits it any more. Only a
// volume with snapshots is reported as missing, because the leader then holds its tasks back, and can restore it.
//
// All methods are safe for concurrent use.
type Ledger struct {
	cfg LedgerConfig
	log *slog.Logger

	loading sync.Once
	saving  sync.Mutex
	saved   map[string]entry // what the file has

	mu      sync.Mutex
	entries map[string]entry
	// removing counts the removals under way. removed has those that have ended since the engine's list was requested.
	removing map[string]int
	removed  map[string]bool
}

// storedLedger is the content of LedgerFile. It is void for a node that has joined again, with another ID.
type storedLedger struct {
	Node    string           `json:"node"`
	Entries map[string]entry `json:"entries"`
}

// entry is a volume with data, as the node has last seen it.
type entry struct {
	Volume state.Volume `json:"volume"`
	// Path is set for a kept volume.
	Path     state.DataPath `json:"path,omitzero"`
	Vanished bool           `json:"vanished,omitempty"`
	// AwaitedBy has the IDs of the services that have missed a vanished volume. A service that is created later does
	// not wait for it on its own account.
	AwaitedBy []string `json:"awaitedBy,omitempty"`
	// Restorable is set for a vanished volume whose set has snapshots.
	Restorable bool `json:"restorable,omitempty"`
}

// NewLedger returns a Ledger, which reads its file when it is first used.
func NewLedger(c LedgerConfig) *Ledger {
	return &Ledger{
		cfg: c, log: c.Logger.With("component", "volume"), removing: map[string]int{}, removed: map[string]bool{},
	}
}

// edit calls change with the entries, and returns a copy of them. change may be nil.
func (l *Ledger) edit(change func(entries map[string]entry)) map[string]entry {
	l.loading.Do(l.load)

	l.mu.Lock()
	defer l.mu.Unlock()
	if change != nil {
		change(l.entries)
	}
	return maps.Clone(l.entries)
}

func (l *Ledger) load() {
	var stored storedLedger
	err := jsonfile.Read(filepath.Join(l.cfg.Dir, LedgerFile), &stored)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.log.Warn("read which volumes this node has had", "err", err)
	}

	l.entries = map[string]entry{}
	if err == nil && stored.Node == l.cfg.NodeID {
		maps.Copy(l.entries, stored.Entries)
	}
	l.saved = maps.Clone(l.entries)
}

// save writes the entries if they have changed. After a failure they stay in memory, and the next call tries again.
func (l *Ledger) save() {
	l.saving.Lock()
	defer l.saving.Unlock()

	entries := l.edit(nil)
	if state.SameJSON(entries, l.saved) {
		return
	}

	data, _ := json.Marshal(storedLedger{l.cfg.NodeID, entries}) // these types cannot fail
	err := os.MkdirAll(l.cfg.Dir, 0o700)
	if err == nil {
		err = durable.WriteFile(filepath.Join(l.cfg.Dir, LedgerFile), data)
	}
	if err != nil {
		l.log.Warn("record which volumes this node has", "err", err)
		return
	}
	l.saved = entries
}

// DataVolumes returns the volumes that the node reports: the engine's, and the vanished ones. Calls must not overlap.
func (l *Ledger) DataVolumes(ctx context.Context) ([]state.Volume, error) {
	l.edit(func(map[string]entry) { clear(l.removed) })
	volumes, err := l.cfg.Engine.DataVolumes(ctx)
	if err != nil {
		return nil, err
	}

	defer l.save()
	vanished, err := l.findVanished(ctx, l.record(volumes))
	if err != nil {
		return nil, err
	}
	l.review(ctx, vanished)

	entries := l.edit(nil)
	for _, name := range vanished {
		if e := entries[name]; e.Vanished && !e.Restorable && len(volumes) < state.MaxVolumes {
			volumes = append(volumes, e.Volume)
		}
	}
	slices.SortFunc(volumes, func(a, b state.Volume) int { return cmp.Compare(a.Name, b.Name) })

	return volumes, nil
}

// record notes the volumes that the engine has listed, and returns the names of the other entries.
func (l *Ledger) record(volumes []state.Volume) (unlisted []string) {
	entries := l.edit(func(entries map[string]entry) {
		for _, v := range volumes {
			if v.Unchanged || l.removing[v.Name] > 0 || l.removed[v.Name] {
				delete(entries, v.Name)
			} else {
				entries[v.Name] = entry{Volume: v, Path: entries[v.Name].Path}
			}
		}
	})

	for _, v := range volumes {
		delete(entries, v.Name)
	}
	return slices.Sorted(maps.Keys(entries))
}

// findVanished returns which of some unlisted volumes the engine does not have. It forgets the others, which are not
// this node's data any more.
func (l *Ledger) findVanished(ctx context.Context, unlisted []string) (vanished []string, _ error) {
	for _, name := range unlisted {
		exists, err := l.cfg.Engine.HasVolume(ctx, name)
		switch {
		case err != nil:
			return nil, err
		case exists:
			l.edit(func(entries map[string]entry) { delete(entries, name) })
		default:
			vanished = append(vanished, name)
		}
	}
	return vanished, nil
}

// DataPaths returns the paths that the node reports: the engine's, and those of vanished volumes. Call it after
// DataVolumes.
func (l *Ledger) DataPaths(ctx context.Context) ([]state.DataPath, error) {
	paths, err := l.cfg.Engine.DataPaths(ctx)
	if err != nil {
		return nil, err
	}

	defer l.save()
	entries := l.edit(func(entries map[string]entry) {
		for _, p := range paths {
			if e, known := entries[p.Volume]; known && state.IsKept(p.Volume) {
				e.Path = p
				entries[p.Volume] = e
			}
		}
	})

	for _, p := range paths {
		delete(entries, p.Volume)
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		// Only its path ties a global service's volume to its set, which would otherwise end with its snapshots.
		e := entries[name]
		isReported := !e.Restorable || e.Path.Slot == 0
		if e.Path.Kind == state.PathKept && isReported && len(paths) < state.MaxVolumes {
			paths = append(paths, e.Path)
		}
	}

	return paths, nil
}

// Removing forgets a volume that is about to be removed on purpose. Call done when the attempt has ended. If that has
// failed, the next report records the volume again.
func (l *Ledger) Removing(name string) (done func()) {
	l.edit(func(entries map[string]entry) {
		delete(entries, name)
		l.removing[name]++
	})
	l.save()

	return func() {
		l.edit(func(map[string]entry) {
			l.removed[name] = true
			l.removing[name]--
			if l.removing[name] == 0 {
				delete(l.removing, name)
			}
		})
		l.cfg.Changed()
	}
}

// GiveUp forgets a volume if it has vanished, so that its tasks start empty. It reports whether it had.
func (l *Ledger) GiveUp(ctx context.Context, name string) (bool, error) {
	if _, known := l.edit(nil)[name]; !known {
		return false, nil
	}
	if exists, err := l.cfg.Engine.HasVolume(ctx, name); exists || err != nil {
		return false, err
	}

	l.Removing(name)()
	return true, nil
}
