package raft

import (
	"context"
	"fmt"
	"io"
	"math"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/state"
)

// snapshotFiles is hashicorp/raft's snapshot store, with a number of kept snapshots that can change.
type snapshotFiles struct {
	dir    string
	logger *logger
	kept   int
	store  atomic.Pointer[hraft.FileSnapshotStore]
}

// keep sets how many snapshots remain after the next one is written. Not for concurrent use.
func (s *snapshotFiles) keep(n int) error {
	if n == s.kept {
		return nil
	}
	store, err := hraft.NewFileSnapshotStoreWithLogger(s.dir, n, s.logger)
	if err != nil {
		return err
	}
	s.kept = n
	s.store.Store(store)
	return nil
}

func (s *snapshotFiles) Create(v hraft.SnapshotVersion, index, term uint64, c hraft.Configuration, at uint64,
	t hraft.Transport) (hraft.SnapshotSink, error) {
	return s.store.Load().Create(v, index, term, c, at, t)
}

func (s *snapshotFiles) List() ([]*hraft.SnapshotMeta, error) { return s.store.Load().List() }

func (s *snapshotFiles) Open(id string) (*hraft.SnapshotMeta, io.ReadCloser, error) {
	return s.store.Load().Open(id)
}

// followSettings applies the swarm's settings for the log and its snapshots, until ctx ends.
func (r *Raft) followSettings(ctx context.Context, files *snapshotFiles) error {
	start := func(v state.View) { r.applySettings(files, v.Cluster()) }
	return r.cfg.Store.Follow(ctx, start, func(commits []state.Commit) {
		for _, commit := range commits {
			for _, change := range commit.Changes {
				if c, ok := change.New.(*state.Cluster); ok {
					r.applySettings(files, c)
				}
			}
		}
	})
}

// applySettings applies the settings of a swarm; those it does not set stay. They only save space, so a failure does
// not stop the manager.
func (r *Raft) applySettings(files *snapshotFiles, c *state.Cluster) {
	if c == nil {
		return
	}
	want := c.Spec.Raft
	err := r.reload(func(now *hraft.ReloadableConfig) {
		if want.SnapshotInterval > 0 {
			now.SnapshotThreshold = want.SnapshotInterval
		}
		if want.LogEntriesForSlowFollowers > 0 {
			now.TrailingLogs = want.LogEntriesForSlowFollowers
		}
	})
	if err != nil {
		r.log.Warn("apply the settings of the log", "err", err)
	}
	if old := want.KeepOldSnapshots; old != nil {
		if err := files.keep(max(keptSnapshots, int(min(*old, math.MaxInt32))+1)); err != nil {
			r.log.Warn("apply the number of snapshots to keep", "err", err)
		}
	}
}

const (
	// trailingBytes is how much of the log may remain after a snapshot, unless the snapshot is larger.
	trailingBytes = 8 << 20
	// usualTrailing is a new swarm's LogEntriesForSlowFollowers. A user who has raised it gets that many entries,
	// whatever their size.
	usualTrailing = 4096
	// inFlight is a margin for the entries that arrive while a snapshot is written.
	inFlight = 8
)

// limitTrailing sets how many entries the next snapshot leaves in the log. A follower that has missed more bytes than
// a snapshot has is better served by the snapshot. Salvage needs the entries after the previous snapshot, in case the
// next one is damaged.
func (r *Raft) limitTrailing(s *openStorage) {
	var most uint64
	if c := r.cfg.Store.View().Cluster(); c != nil {
		most = c.Spec.Raft.LogEntriesForSlowFollowers
	}
	if most == 0 || most > usualTrailing {
		return
	}
	room := max(trailingBytes, s.snapshotPolicy.lastSize())
	last, previous := r.node.LastIndex(), s.snapshots.covered.Load()
	keep := most
	for n := range min(most, last) {
		var l hraft.Log
		if s.store.GetLog(last-n, &l) != nil {
			break // the log begins here, and those who need a damaged entry report it
		}
		room -= int64(len(l.Data))
		if room < 0 && last-n <= previous {
			keep = min(most, n+inFlight)
			break
		}
	}
	if err := r.reload(func(c *hraft.ReloadableConfig) { c.TrailingLogs = keep }); err != nil {
		r.log.Warn("apply the settings of the log", "err", err)
	}
}

// reload changes the settings that hashicorp/raft can change while it runs.
func (r *Raft) reload(change func(*hraft.ReloadableConfig)) error {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	c := r.node.ReloadableConfig()
	before := c
	change(&c)
	if c == before {
		return nil
	}
	if err := r.node.ReloadConfig(c); err != nil {
		return fmt.Errorf("change the settings of raft: %w", err)
	}
	return nil
}
