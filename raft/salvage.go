package raft

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Salvaged is what Salvage found.
type Salvaged struct {
	Store *state.Store
	// Term is the newest term in this manager's files.
	Term uint64
	// Open counts the last changes that were not known to be committed: a majority may never have had them.
	Open int
	// Lost counts the entries at the end of the log that cannot be read.
	Lost uint64
	// Damage is the first error in the files, nil if there was none.
	Damage error
}

// Salvage reads the state in the Dir of a manager that is not running, and does not change the files. Everything before
// the first damage is recovered: the result is always a state that the cluster once had, or was about to have.
func Salvage(dir string, sealer Sealer) (Salvaged, error) {
	if err := finishReinitialize(dir); err != nil {
		return Salvaged{}, err
	}
	if !Exists(dir) {
		return Salvaged{}, fmt.Errorf("there is no cluster state in %s", dir)
	}
	s := Salvaged{Damage: checkHeaders(filepath.Join(dir, dbFile))}
	if errors.Is(s.Damage, ErrInUse) {
		return s, s.Damage
	}
	files, err := hraft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, newLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return s, fmt.Errorf("open the snapshots: %w", err)
	}
	from, err := s.snapshot(newSealedSnapshots(files, sealer, newFailStop(), filepath.Join(dir, snapshotDir)))
	if err != nil {
		return s, err
	}
	db, err := openBolt(filepath.Join(dir, dbFile), true)
	if err != nil {
		s.damaged(err)
	} else {
		disk := newSafeStore(disk{logs: db, stable: db})
		s.replay(disk, sealer, from)
		s.damaged(s.ballot(disk, sealer))
		s.damaged(within(stallLimit*time.Second, "closing the log", db.Close))
	}
	if errors.Is(s.Damage, state.ErrNewer) {
		return s, s.Damage // a newer program can read it
	}
	if s.Store.View().Cluster() == nil {
		return s, errors.Join(fmt.Errorf("%s contains no usable state of a swarm", dir), s.Damage)
	}
	return s, nil
}

// damaged records the first damage.
func (s *Salvaged) damaged(err error) {
	s.Damage = cmp.Or(s.Damage, err)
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
			err = errors.Join(s.Store.Restore(r), r.Close())
		}
		if err == nil {
			s.Term = max(s.Term, m.Term)
			return m.Index, nil
		}
		s.damaged(err)
	}
	return 0, nil
}

// replay applies the entries after the snapshot, up to the first that cannot be read.
func (s *Salvaged) replay(log *safeStore, sealer Sealer, from uint64) {
	last, err := log.LastIndex()
	if err != nil {
		s.damaged(err)
		return
	}
	agreed := from
	var changes []uint64
	for i := from + 1; i <= last; i++ {
		var l hraft.Log
		var committed uint64
		err := log.GetLog(i, &l)
		if err == nil {
			committed, err = openEntry(sealer, i, &l)
		}
		if err == nil && l.Type == hraft.LogCommand {
			var b state.Batch
			if b, err = state.DecodeBatch(l.Data); err == nil {
				_ = s.Store.ApplyOwn(i, b) // a batch that is refused here was refused on every manager
				changes = append(changes, i)
			}
		}
		if err != nil {
			s.damaged(fmt.Errorf("read log entry %d: %w", i, err))
			s.Lost = last - i + 1
			break
		}
		agreed, s.Term = max(agreed, committed), max(s.Term, l.Term)
	}
	for _, i := range changes {
		if i > agreed {
			s.Open++
		}
	}
}

func (s *Salvaged) ballot(d *safeStore, sealer Sealer) error {
	store := &stableStore{inner: d, sealer: sealer, failStop: newFailStop()}
	err := store.load()
	s.Term = max(s.Term, store.now.term)
	return err
}
