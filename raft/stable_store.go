package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"
)

// Keys of the stable store. The first three are hashicorp/raft's.
const (
	keyTerm      = "CurrentTerm"
	keyVoteTerm  = "LastVoteTerm"
	keyCandidate = "LastVoteCand"
	keyBallot    = "ballot"
)

var (
	errOlder    = errors.New("its term and vote are not sealed")
	errNotFound = errors.New("not found") // hashicorp/raft compares the text
)

// ballot is what a manager must never lose: its current term, and its last vote.
type ballot struct {
	term, voteTerm uint64
	candidate      []byte
}

func (b ballot) encode() []byte {
	out := binary.BigEndian.AppendUint64(nil, b.term)
	return append(binary.BigEndian.AppendUint64(out, b.voteTerm), b.candidate...)
}

func decodeBallot(p []byte) (ballot, error) {
	if len(p) < 16 {
		return ballot{}, errors.New("too short")
	}
	b := ballot{term: binary.BigEndian.Uint64(p), voteTerm: binary.BigEndian.Uint64(p[8:])}
	if len(p) > 16 {
		b.candidate = p[16:]
	}
	if b.voteTerm > b.term {
		return ballot{}, fmt.Errorf("a vote in term %d, and the term is %d", b.voteTerm, b.term)
	}
	return b, nil
}

var ballotAD = []byte("raft ballot\x00")

// stableStore keeps the ballot sealed as one value, so that no part of it can be replaced by an older one. A failed
// read or write ends the calling goroutine, which is one of hashicorp/raft's: it must neither continue with a vote that
// is not on disk, nor panic.
type stableStore struct {
	inner    *safeStore
	sealer   Sealer
	failStop *failStop
	file     string

	learner
	// votingUntil is when isVoting ends after the last write.
	votingUntil atomic.Pointer[time.Time]

	// busy is a lock (capacity 1) for the fields below. Held during a write, a mutex would stop a virtual clock.
	busy chan struct{}
	now  ballot
	next uint64 // the term of a vote whose candidate has not been set yet
}

func newStableStore(inner *safeStore, sealer Sealer, f *failStop, file string) *stableStore {
	return &stableStore{inner: inner, sealer: sealer, failStop: f, file: file, busy: make(chan struct{}, 1)}
}

func (s *stableStore) lock()   { s.busy <- struct{}{} }
func (s *stableStore) unlock() { <-s.busy }

// load reads the ballot. A log without a ballot is new.
func (s *stableStore) load() error {
	sealed, err := s.inner.Get([]byte(keyBallot))
	if err != nil {
		return s.failStop.fail(s.file, "read term and vote", err)
	}
	if sealed == nil {
		old, err := s.inner.Get([]byte(keyTerm))
		if err == nil && old != nil {
			err = errOlder
		}
		if err != nil {
			return s.failStop.fail(s.file, "read term and vote", err)
		}
		return nil
	}
	plain, err := s.sealer.Open(ballotAD, sealed)
	if err == nil {
		s.now, err = decodeBallot(plain)
	}
	if err != nil {
		return s.failStop.fail(s.file, "read term and vote", err)
	}
	return nil
}

func (s *stableStore) GetUint64(k []byte) (uint64, error) {
	s.lock()
	defer s.unlock()
	switch string(k) {
	case keyTerm:
		return s.now.term, nil
	case keyVoteTerm:
		return s.now.voteTerm, nil
	}
	return 0, errNotFound
}

func (s *stableStore) Get(k []byte) ([]byte, error) {
	s.lock()
	defer s.unlock()
	if string(k) != keyCandidate || s.now.candidate == nil {
		return nil, errNotFound
	}
	return s.now.candidate, nil
}

// SetUint64 sets the current term, or the term of a vote. hashicorp/raft sets the vote's candidate right after that,
// and answers only then, so both are written together.
func (s *stableStore) SetUint64(k []byte, v uint64) error {
	s.lock()
	defer s.unlock()
	if string(k) == keyVoteTerm {
		s.next = v
		return nil
	}
	// Every start sets the same term again. And when a heartbeat of an older leader arrives during this manager's own
	// candidacy, hashicorp/raft can go back to its term for a moment. The term on disk never goes back: it must not be
	// older than the vote.
	if b := s.now; b.term < v {
		b.term = v
		s.write(b)
	}
	return nil
}

func (s *stableStore) Set(_, candidate []byte) error {
	if string(candidate) == s.self && s.stillLearns() {
		return errLearner
	}
	s.lock()
	defer s.unlock()
	s.write(ballot{term: max(s.now.term, s.next), voteTerm: s.next, candidate: candidate})
	return nil
}

// write stores the ballot, and ends the calling goroutine if that fails. The caller holds the lock.
func (s *stableStore) write(b ballot) {
	began := time.Now()
	if err := s.keep(b); err != nil {
		runtime.Goexit()
	}
	s.now = b
	grace := min(time.Since(began), defaultTimeout)
	s.votingUntil.Store(new(time.Now().Add(grace)))
}

// isVoting reports whether the term or a vote is being written, or has just been. The grace covers the requests that
// queued up behind a slow write.
func (s *stableStore) isVoting() bool {
	if len(s.busy) > 0 {
		return true
	}
	until := s.votingUntil.Load()
	return until != nil && time.Now().Before(*until)
}

func (s *stableStore) keep(b ballot) error {
	if err := s.failStop.Err(); err != nil {
		return err
	}
	err := s.inner.Set([]byte(keyBallot), s.sealer.Seal(ballotAD, b.encode()))
	if err == nil && s.now.term == 0 {
		// An older program would treat a log without a term under this key as new, and vote again. With one byte here,
		// it fails.
		err = s.inner.Set([]byte(keyTerm), []byte{0})
	}
	if err != nil {
		return s.failStop.fail(s.file, "write term or vote", err)
	}
	return s.failStop.Err()
}
