package raft

import (
	"bytes"
	"errors"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"
)

// A manager that starts with an empty log receives it from the first entry on, and for a while has a configuration of
// long ago. If it was the only manager then, and is cut off before it has the rest, it would elect itself. So it is a
// learner, which does not vote for itself until it has everything that its leader had committed. This state is on disk,
// to survive a crash.

// keyLearner is the key of that state in the stable store. Released versions have written it, so it cannot change.
const keyLearner = "novice"

var (
	yes, no = []byte{1}, []byte{0}

	errLearner = errors.New("it has not caught up with the others yet")
)

// learner is the part of the stable store that records whether this manager has caught up.
type learner struct {
	is   atomic.Bool
	self string // the address by which it would vote for itself
	// committed is the commit index in the leader's last request, and lastIndex reads that of this manager's last
	// entry.
	committed atomic.Uint64
	lastIndex func() (uint64, error)
}

// loadCaughtUp reads whether this manager has ever caught up.
func (d *sealedDisk) loadCaughtUp(cfg Config) error {
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	snapshots, err := d.snapshots.List()
	if err != nil {
		return err
	}
	d.stable.lastIndex = d.log.LastIndex
	return d.stable.begin(cfg.Addr, last == 0 && len(snapshots) == 0, cfg.Bootstrap)
}

// begin decides whether this manager is a learner. With an empty log it is one, unless first is set because it
// bootstraps a new cluster. Otherwise the mark on disk decides.
func (s *stableStore) begin(self string, empty, first bool) error {
	s.self = self
	mark, err := s.inner.Get([]byte(keyLearner))
	if err != nil {
		return s.failStop.fail(s.file, "read whether it has caught up", err)
	}
	is := bytes.Equal(mark, yes)
	if empty && is == first {
		return s.setLearner(!first)
	}
	s.is.Store(is)
	return nil
}

func (s *stableStore) setLearner(is bool) error {
	mark := no
	if is {
		mark = yes
	}
	if err := s.inner.Set([]byte(keyLearner), mark); err != nil {
		return s.failStop.fail(s.file, "write whether it has caught up", err)
	}
	s.is.Store(is)
	return nil
}

// learn notes the commit index in a leader's request. The manager has caught up if last, the index of its last entry,
// has reached that index.
func (s *stableStore) learn(req *hraft.AppendEntriesRequest, last uint64) {
	if req.LeaderCommitIndex > 0 {
		s.committed.Store(req.LeaderCommitIndex)
		s.learnUpTo(last)
	}
}

func (s *stableStore) learnUpTo(last uint64) {
	if committed := s.committed.Load(); s.is.Load() && committed > 0 && last >= committed {
		_ = s.setLearner(false) // an error ends Run
	}
}

// stillLearns reports whether this manager is a learner. It checks the log again, because learn sees each request
// before its entries are stored. If a dead leader's last request has also made this manager a voter, it may be the only
// manager that can be elected.
func (s *stableStore) stillLearns() bool {
	if s.is.Load() && s.committed.Load() > 0 {
		last, _ := s.lastIndex()
		s.learnUpTo(last)
	}
	return s.is.Load()
}
