package raft

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/state"
)

// fsm adapts the store to hashicorp/raft, and does nothing else.
type fsm struct {
	store          *state.Store
	failStop       *failStop
	snapshotPolicy *snapshotPolicy
	// refused holds the errors for the callers of Propose.
	refused refusals
	file    string // the log's
}

// Apply returns the error of the store's Apply, or nil. An entry that this program cannot read stops the manager:
// without it, this store would differ from those of the other managers.
func (f *fsm) Apply(l *hraft.Log) any {
	if err := f.failStop.Err(); err != nil {
		return err
	}
	b, err := state.DecodeBatch(l.Data)
	if err != nil {
		return f.failStop.fail(f.file, fmt.Sprintf("apply log entry %d", l.Index), err)
	}
	f.snapshotPolicy.applied(len(l.Data))
	if err := f.store.ApplyOwn(l.Index, b); err != nil {
		f.refused.put(l.Index, err)
		return err
	}
	return nil
}

// StoreConfiguration makes a change of members count as applied. Otherwise hashicorp/raft refuses all snapshots until
// another entry follows.
func (*fsm) StoreConfiguration(uint64, hraft.Configuration) {}

func (f *fsm) Snapshot() (hraft.FSMSnapshot, error) {
	if err := f.failStop.Err(); err != nil {
		return nil, err
	}
	f.snapshotPolicy.taken()
	return fsmSnapshot{f.store.View(), f.snapshotPolicy}, nil
}

func (f *fsm) Restore(r io.ReadCloser) error {
	size := &counter{Writer: io.Discard}
	err := errors.Join(restore(f.store, r, size), r.Close())
	if err != nil {
		return f.failStop.fail(filepath.Join(filepath.Dir(f.file), snapshotDir), "load a snapshot", err)
	}
	f.snapshotPolicy.holds(size.n)
	return nil
}

type fsmSnapshot struct {
	view           state.View
	snapshotPolicy *snapshotPolicy
}

func (s fsmSnapshot) Persist(sink hraft.SnapshotSink) error {
	size, err := persist(s.view, sink)
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	s.snapshotPolicy.holds(size)
	return sink.Close()
}

func (fsmSnapshot) Release() {}
