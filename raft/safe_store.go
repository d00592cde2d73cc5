package raft

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// disk is what this package needs from its storage. Tests inject faults by the name of the operation.
type disk struct {
	logs      hraft.LogStore
	stable    hraft.StableStore
	snapshots hraft.SnapshotStore
}

const (
	// stallLimit is how many seconds one read or write of the log may take. A leader whose disk hangs still sends
	// heartbeats, so the swarm would wait for it forever.
	stallLimit = 15
	// hungTimeout limits the wait for users of a disk that has failed, and may hang, to finish.
	hungTimeout = 2 * time.Second
)

var errStalled = fmt.Errorf("the disk has not answered for %d seconds", stallLimit)

// safeStore wraps all calls to the log's file, so that they can neither crash the process nor hang unnoticed. bbolt
// panics on invalid pages, and reading a mapped file that was truncated, or has unreadable blocks, is a memory fault.
type safeStore struct {
	hraft.LogStore
	stable      hraft.StableStore
	beforeWrite func() // Config.BeforeWrite
	writes      writeTimes
	written     chan struct{} // receives a value after each synced write (capacity 1)

	mu sync.Mutex
	// calls in progress, with the ticks that each has lasted; no ticks are counted while the process is stopped
	calls map[*int]struct{}
}

func newSafeStore(d disk) *safeStore {
	return &safeStore{LogStore: d.logs, stable: d.stable, written: make(chan struct{}, 1), calls: map[*int]struct{}{}}
}

func (s *safeStore) call(op func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	ticks := new(int)
	s.mu.Lock()
	s.calls[ticks] = struct{}{}
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.calls, ticks)
		s.mu.Unlock()
		if cause := recover(); cause != nil {
			err = fmt.Errorf("its structure is damaged: %v", cause)
		}
	}()
	return op()
}

// write is call for a synced write, and measures it.
func (s *safeStore) write(op func() error) error {
	defer wakeup.Send(s.written)
	end := s.writes.begin()
	defer end()
	return s.call(func() error {
		if s.beforeWrite != nil {
			s.beforeWrite()
		}
		return op()
	})
}

// tick reports whether a call takes too long.
func (s *safeStore) tick() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	late := false
	for c := range s.calls {
		*c++
		late = late || *c > stallLimit
	}
	return late
}

// watch stops this manager when the disk hangs.
func (s *safeStore) watch(ctx context.Context, file string, f *failStop) error {
	for range ctxtime.AlignedTicks(ctx, time.Second) {
		if s.tick() {
			return f.fail(file, "use the log", errStalled)
		}
	}
	return nil
}

func (s *safeStore) FirstIndex() (i uint64, err error) {
	err = s.call(func() (err error) { i, err = s.LogStore.FirstIndex(); return err })
	return i, err
}

func (s *safeStore) LastIndex() (i uint64, err error) {
	err = s.call(func() (err error) { i, err = s.LogStore.LastIndex(); return err })
	return i, err
}

func (s *safeStore) GetLog(index uint64, l *hraft.Log) error {
	return s.call(func() error { return s.LogStore.GetLog(index, l) })
}

func (s *safeStore) StoreLog(l *hraft.Log) error { return s.StoreLogs([]*hraft.Log{l}) }

func (s *safeStore) StoreLogs(logs []*hraft.Log) error {
	return s.write(func() error { return s.LogStore.StoreLogs(logs) })
}

func (s *safeStore) DeleteRange(from, to uint64) error {
	return s.write(func() error { return s.LogStore.DeleteRange(from, to) })
}

// Get returns a value of the stable store, nil when there is none.
func (s *safeStore) Get(key []byte) (v []byte, err error) {
	err = s.call(func() (err error) { v, err = s.stable.Get(key); return err })
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil
	}
	return v, err
}

// Set writes a value of the stable store.
func (s *safeStore) Set(key, v []byte) error {
	return s.write(func() error { return s.stable.Set(key, v) })
}

// stopTimeout is how long users of the disk may take to finish: as long as any call, because a busy machine is not a
// hanging disk, but only hungTimeout once the disk has failed.
func (f *failStop) stopTimeout() time.Duration {
	if f.Err() != nil {
		return hungTimeout
	}
	return stallLimit * time.Second
}

// within runs a closing function that may hang.
func within(d time.Duration, what string, end func() error) error {
	done := make(chan error, 1)
	go func() { done <- end() }()
	select {
	case err := <-done:
		return err
	case <-time.After(d):
		return fmt.Errorf("%s hangs", what)
	}
}

// ErrInUse: Config.Dir is used by another process, or by a Raft of this process that has not ended.
var ErrInUse = errors.New("in use by another process: is this node already up?")
