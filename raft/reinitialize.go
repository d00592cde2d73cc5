package raft

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/state"
)

// Directories beside Config.Dir.
const (
	partSuffix    = ".part"    // being written
	newSuffix     = ".new"     // complete, about to replace the directory
	oldSuffix     = ".old"     // what Reinitialize replaced
	damagedSuffix = ".damaged" // what Discard put aside
)

// SiblingDirs lists the directories that this package may leave beside dir: they are part of the node's state when that
// is removed.
func SiblingDirs(dir string) []string {
	return []string{dir + partSuffix, dir + newSuffix, dir + oldSuffix, dir + damagedSuffix}
}

// epoch is how many indexes and terms are set aside for each second since 1970. A cluster that is started from the
// state of an old cluster begins at the numbers of the current second. So no index or term that a manager or node
// remembers from the old cluster, or from another restart of it, can be mistaken for one of the new cluster. The
// numbers stay exact in JSON for two centuries.
const epoch = 1 << 20

// NextEpoch returns the first index of a cluster that starts now with the state of one whose store was at index i.
func NextEpoch(i uint64) uint64 { return max(uint64(time.Now().Unix()), i/epoch+1) * epoch }

// SoleManager is the only manager of a reinitialized cluster.
type SoleManager struct {
	NodeID, Addr, Dir string
	Sealer            Sealer
}

// Reinitialize replaces Dir by the store's content, as the state of a cluster whose only manager is m; the next Run
// continues from there. The store's index must come from NextEpoch. The replacement is atomic, even in a crash. The
// previous content of Dir is kept beside it, with the suffix .old.
func Reinitialize(m SoleManager, from *state.Store) error {
	term := from.Index() / epoch * epoch // terms jump together with the indexes
	if term == 0 {
		return errors.New("the store's index must be the first of a new epoch")
	}
	part, next := m.Dir+partSuffix, m.Dir+newSuffix
	if err := errors.Join(finishReinitialize(m.Dir), os.RemoveAll(part), os.RemoveAll(next)); err != nil {
		return fmt.Errorf("make room for the cluster's state: %w", err)
	}
	if err := writeState(m, part, from, term); err != nil {
		return errors.Join(fmt.Errorf("write the cluster's state: %w", err), os.RemoveAll(part))
	}
	if err := errors.Join(os.Rename(part, next), durable.SyncDir(filepath.Dir(m.Dir))); err != nil {
		return fmt.Errorf("write the cluster's state: %w", err)
	}
	if _, err := os.Stat(m.Dir); err == nil {
		if err := errors.Join(os.RemoveAll(m.Dir+oldSuffix), os.Rename(m.Dir, m.Dir+oldSuffix)); err != nil {
			return fmt.Errorf("keep the old state: %w", err)
		}
	}
	return errors.Join(os.Rename(next, m.Dir), durable.SyncDir(filepath.Dir(m.Dir)))
}

func writeState(m SoleManager, dir string, from *state.Store, term uint64) error {
	d, err := openDisk(dir, m.Sealer, nil, newLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	if err := d.stable.keep(ballot{term: term}); err != nil {
		return errors.Join(err, d.close())
	}
	managers := hraft.Configuration{
		Servers: []hraft.Server{{ID: hraft.ServerID(m.NodeID), Address: hraft.ServerAddress(m.Addr)}},
	}
	_, trans := hraft.NewInmemTransport(hraft.ServerAddress(m.Addr))
	view := from.View()
	sink, err := d.snapshots.Create(hraft.SnapshotVersionMax, from.Index(), term, managers, from.Index(), trans)
	if err != nil {
		return errors.Join(err, d.close())
	}
	if err := view.Snapshot(sink); err != nil {
		return errors.Join(err, sink.Cancel(), d.close())
	}
	return errors.Join(sink.Close(), d.close(), durable.SyncDir(dir))
}

// finishReinitialize completes a Reinitialize that crashed between its two renames. It removes what an earlier crash
// has left: that must not become the state when dir is missing for another reason.
func finishReinitialize(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, os.RemoveAll(dir+newSuffix))
	}
	for _, suffix := range []string{newSuffix, oldSuffix} {
		if _, err := os.Stat(dir + suffix); err != nil {
			return nil
		}
	}
	return errors.Join(os.Rename(dir+newSuffix, dir), durable.SyncDir(filepath.Dir(dir)))
}

// Discard moves a damaged Dir aside, so that this manager gets the state from the others. They must have removed this
// manager first (RemoveManager): one that has lost acknowledged entries must not count towards a majority that has
// them. It returns the path of the damaged directory; only one is kept.
func Discard(dir string) (string, error) {
	to := dir + damagedSuffix
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return to, nil // it was moved before a crash
	}
	if err := errors.Join(os.RemoveAll(to), os.Rename(dir, to)); err != nil {
		return "", fmt.Errorf("put the damaged state aside: %w", err)
	}
	return to, durable.SyncDir(filepath.Dir(dir))
}
