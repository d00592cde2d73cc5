package raft

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/state"
)

// Salvaged is what Salvage found.
type Salvaged struct {
	Store *state.Store
	// Term is the newest term in this manager's files.
	Term uint64
	// Open counts the last changes that were not known to be committed: a majority may never have had them.
	Open int
	// Lost counts the changes that Store lacks: the first that cannot be read, and all after it.
	Lost uint64
	// Uncertain is set if the end of the log is unknown, so that more changes may be lost.
	Uncertain bool
	// Since is the time of the first lost change. If that is unknown, it is the time up to which Store is complete.
	Since time.Time
	// Damage is the first error in the files, nil if there was none.
	Damage error
}

// Salvage reads the state in the Dir of a manager that is not running. It changes no files, except to finish an
// interrupted Reinitialize. Everything before the first damage is recovered: the result is always a state that the
// cluster once had, or was about to have.
func Salvage(dir string, sealer Sealer) (Salvaged, error) {
	if err := finishReinitialize(dir); err != nil {
		return Salvaged{}, err
	}
	if !Exists(dir) {
		return Salvaged{}, fmt.Errorf("there is no cluster state in %s", dir)
	}
	s := Salvaged{Damage: checkHeaders(filepath.Join(dir, dbFile))}
	if errors.Is(s.Damage, ErrInUse) || errors.Is(s.Damage, errLock) {
		return s, s.Damage
	}
	s.Uncertain = s.Damage != nil // bbolt reads such a file, but perhaps without its newest entries
	const all = math.MaxInt
	files, err := hraft.NewFileSnapshotStoreWithLogger(dir, all, newLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return s, fmt.Errorf("open the snapshots: %w", err)
	}
	from, err := s.snapshot(newSealedSnapshots(files, sealer, newFailStop(), filepath.Join(dir, snapshotDir)))
	if err != nil {
		return s, err
	}
	end := from
	db, err := openBolt(filepath.Join(dir, dbFile), forReading)
	if err != nil {
		s.damaged(err)
		s.Uncertain = true
	} else {
		tail := newTailLog(db, db, dir)
		disk := newSafeStore(disk{logs: tail, stable: db})
		if err := disk.call(tail.load); err != nil {
			s.damaged(err)
			s.Uncertain = s.Uncertain || errors.Is(err, errTailEnd)
		}
		end = s.replay(disk, sealer, from)
		s.damaged(s.ballot(disk, sealer))
		s.damaged(within(stallLimit*time.Second, "closing the log", db.Close))
	}
	if newest := newestSnapshot(filepath.Join(dir, snapshotDir)); newest > end {
		s.damaged(fmt.Errorf("the snapshot up to entry %d cannot be read, and the log ends at %d", newest, end))
		s.Lost += newest - end
	}
	if errors.Is(s.Damage, state.ErrNewer) {
		return s, s.Damage // a newer program can read it
	}
	if s.Store.View().Cluster() == nil {
		return s, errors.Join(fmt.Errorf("%s contains no usable state of a swarm", dir), s.Damage)
	}
	return s, nil
}

// damaged records the first damage. An error about data from a newer binary replaces it, because such data must not be
// dropped.
func (s *Salvaged) damaged(err error) {
	if s.Damage == nil || errors.Is(err, state.ErrNewer) {
		s.Damage = err
	}
}

// snapshot loads the newest snapshot that can be read, and returns its index.
func (s *Salvaged) snapshot(all *sealedSnapshots) (uint64, error) {
	s.Store = state.New()
	list, err := all.List()
	if err != nil {
		return 0, err
	}
	for _, m := range list {
		_, r, err := all.Open(m.ID)
		if err == nil {
			err = errors.Join(restore(s.Store, r, io.Discard), r.Close())
		}
		if err == nil {
			s.Term = max(s.Term, m.Term)
			_, s.Since = parseSnapshotID(m.ID)
			return m.Index, nil
		}
		s.damaged(err)
	}
	return 0, nil
}

// parseSnapshotID returns the index and the time in the name of a snapshot; zero for other names.
func parseSnapshotID(id string) (index uint64, taken time.Time) {
	var term uint64
	var ms int64
	if _, err := fmt.Sscanf(id, "%d-%d-%d", &term, &index, &ms); err != nil || strings.HasSuffix(id, ".tmp") {
		return 0, time.Time{}
	}
	return index, time.UnixMilli(ms)
}

// newestSnapshot returns the highest index of the snapshots in dir, including those whose head cannot be read.
func newestSnapshot(dir string) (newest uint64) {
	entries, _ := os.ReadDir(dir) // they have just been listed
	for _, e := range entries {
		index, _ := parseSnapshotID(e.Name())
		newest = max(newest, index)
	}
	return newest
}

// replay applies the entries after the snapshot, up to the first change that cannot be read. It returns the last index
// that the snapshot or the log has.
func (s *Salvaged) replay(log *safeStore, sealer Sealer, from uint64) (end uint64) {
	last, err := log.LastIndex()
	if err != nil {
		s.damaged(err)
		s.Uncertain = true
		return from
	}
	agreed := from
	var changes []uint64
	for i := from + 1; i <= last; i++ {
		var l hraft.Log
		var committed uint64
		err := log.GetLog(i, &l)
		skippable := err == nil && changesNothing(sealer, &l)
		if err == nil {
			committed, err = openEntry(sealer, i, &l)
		}
		if err == nil && l.Type == hraft.LogCommand {
			var b state.Batch
			if b, err = state.DecodeBatch(l.Data); err == nil {
				_ = s.Store.ApplyOwn(i, b) // a batch that is refused here was refused on every manager
				changes, s.Since = append(changes, i), b.Time
			}
		}
		if err == nil {
			agreed, s.Term = max(agreed, committed), max(s.Term, l.Term)
			continue
		}
		s.damaged(fmt.Errorf("read log entry %d: %w", i, err))
		if !skippable {
			s.countLost(log, sealer, i, last)
			break
		}
	}
	for _, i := range changes {
		if i > agreed {
			s.Open++
		}
	}
	return max(from, last)
}

// changesNothing reports whether a sealed entry, which may be damaged, is one of raft's own. Its type alone does not
// prove that, because the type may be what is damaged.
func changesNothing(sealer Sealer, l *hraft.Log) bool {
	switch l.Type {
	case hraft.LogNoop, hraft.LogBarrier:
		return len(l.Data) == len(sealer.Seal(nil, make([]byte, 8))) // only the commit index
	case hraft.LogConfiguration:
		asChange := *l
		asChange.Type = hraft.LogCommand
		_, err := openEntry(sealer, l.Index, &asChange)
		return err != nil && len(l.Extensions) == 0 // Propose marks its entries there
	}
	return false
}

// maxCounted limits the entries that countLost reads: a damaged last index can be any number.
const maxCounted = 1 << 20

// countLost counts the changes in a range of the log. An entry that is missing counts as a change.
func (s *Salvaged) countLost(log *safeStore, sealer Sealer, first, last uint64) {
	var l hraft.Log
	if log.GetLog(first, &l) == nil && l.AppendedAt.After(s.Since) && l.AppendedAt.Before(time.Now()) {
		s.Since = l.AppendedAt
	}
	if log.GetLog(last, &l) == nil && l.Index >= first && l.Index < last { // it is stored under a damaged key
		last = l.Index
	}
	if last-first > maxCounted {
		last, s.Uncertain = first+maxCounted, true
	}
	for i := first; i <= last; i++ {
		var l hraft.Log
		if log.GetLog(i, &l) != nil || !changesNothing(sealer, &l) {
			s.Lost++
		}
	}
}

func (s *Salvaged) ballot(d *safeStore, sealer Sealer) error {
	store := newStableStore(d, sealer, newFailStop(), "")
	err := store.load()
	s.Term = max(s.Term, store.now.term)
	return err
}
