package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"
)

// sealedLog seals the content of entries on their way to disk. The seal covers index, term and type, so neither the
// content nor the order can be changed on disk. Its first failure stops this manager.
//
// With each entry it stores the commit index at that moment: if the majority of the managers is lost one day, the
// remaining one can determine which entries may never have been committed.
type sealedLog struct {
	inner    hraft.LogStore
	sealer   Sealer
	failStop *failStop
	file     string
	// committed returns the commit index to store, nil for none.
	committed func() uint64
	// covered is the index of the newest snapshot: before it entries may be missing.
	covered *atomic.Uint64
	// spare is called for a damaged entry that the newest snapshot covers, and reports whether this manager can
	// continue without the entry. If spare is nil, it cannot.
	spare func(index uint64, damage error) bool
}

func logAD(l *hraft.Log) []byte {
	ad := append(make([]byte, 0, 32), "raft entry\x00"...)
	ad = binary.BigEndian.AppendUint64(ad, l.Index)
	ad = binary.BigEndian.AppendUint64(ad, l.Term)
	return append(ad, byte(l.Type))
}

func (s *sealedLog) FirstIndex() (uint64, error) { return s.edge(s.inner.FirstIndex) }
func (s *sealedLog) LastIndex() (uint64, error)  { return s.edge(s.inner.LastIndex) }

func (s *sealedLog) edge(read func() (uint64, error)) (uint64, error) {
	i, err := read()
	if err != nil {
		return 0, s.failStop.fail(s.file, "find the log's ends", err)
	}
	return i, nil
}

// GetLog ends the calling goroutine when an entry cannot be read, because hashicorp/raft would panic.
func (s *sealedLog) GetLog(index uint64, l *hraft.Log) error {
	err := s.read(index, l)
	if err != nil && !errors.Is(err, hraft.ErrLogNotFound) {
		runtime.Goexit()
	}
	return err
}

// read fails with ErrLogNotFound, or with the storage error that stopped this manager.
func (s *sealedLog) read(index uint64, l *hraft.Log) error {
	err := s.inner.GetLog(index, l)
	if errors.Is(err, hraft.ErrLogNotFound) {
		if !s.lost(index) {
			return err
		}
		err = errors.New("it is missing")
	}
	if err == nil {
		_, err = openEntry(s.sealer, index, l)
	}
	if err == nil {
		return nil
	}
	if s.spare != nil && index <= s.covered.Load() && s.spare(index, err) {
		return hraft.ErrLogNotFound
	}
	return s.failStop.fail(s.file, fmt.Sprintf("read log entry %d", index), err)
}

// lost reports whether an entry that was not found should exist. hashicorp/raft also reads before the first entry and
// after the last one.
func (s *sealedLog) lost(index uint64) bool {
	first, err := s.inner.FirstIndex()
	last, errLast := s.inner.LastIndex()
	if err != nil || errLast != nil {
		return true
	}
	if index < first || index > last || index <= s.covered.Load() {
		return false
	}
	return errors.Is(s.inner.GetLog(index, new(hraft.Log)), hraft.ErrLogNotFound)
}

// openEntry replaces the sealed content of an entry by the plain one, and returns the commit index that was stored with
// it.
func openEntry(sealer Sealer, index uint64, l *hraft.Log) (committed uint64, err error) {
	if l.Index != index {
		return 0, fmt.Errorf("entry %d is in its place", l.Index)
	}
	plain, err := sealer.Open(logAD(l), l.Data)
	if err != nil {
		return 0, err
	}
	if len(plain) < 8 {
		return 0, errors.New("too short")
	}
	l.Data = plain[8:]
	return binary.BigEndian.Uint64(plain), nil
}

func (s *sealedLog) StoreLog(l *hraft.Log) error { return s.StoreLogs([]*hraft.Log{l}) }

func (s *sealedLog) StoreLogs(logs []*hraft.Log) error {
	if err := s.failStop.Err(); err != nil {
		return err
	}
	var note [8]byte
	if s.committed != nil {
		binary.BigEndian.PutUint64(note[:], s.committed())
	}
	sealed := make([]*hraft.Log, len(logs))
	for i, l := range logs {
		c := *l
		c.Data = s.sealer.Seal(logAD(l), append(note[:8:8], l.Data...))
		sealed[i] = &c
	}
	if err := s.inner.StoreLogs(sealed); err != nil {
		return s.failStop.fail(s.file, "write the log", err)
	}
	return s.failStop.Err() // another call may have failed meanwhile, such as one that took too long
}

func (s *sealedLog) DeleteRange(from, to uint64) error {
	if err := s.failStop.Err(); err != nil {
		return err
	}
	if err := s.inner.DeleteRange(from, to); err != nil {
		return s.failStop.fail(s.file, "shorten the log", err)
	}
	return nil
}
