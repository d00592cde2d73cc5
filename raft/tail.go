package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/meshswarm/meshswarm/internal/durable"
)

const (
	// keyTail has the tail's generation and its complement. The generation is noTail while bbolt has all entries.
	keyTail = "tail"
	noTail  = 0
	// maxRecord is the largest record. bbolt's own pages add little to a larger one, which would be written twice.
	maxRecord = tailSize / 2
	// createPause is the time between two attempts to create the file, which fail on a full disk.
	createPause = time.Minute
)

// tailLog keeps the newest entries of the log in a small file (tail_file.go) and in memory, and moves them to bbolt
// when that file is full. An entry then costs one page and one sync, whereas bbolt writes about seven pages and syncs
// twice. A manager that stops cleanly leaves all entries in bbolt.
//
// A move stores the entries, and then begins a new generation. After a crash between the two, the entries are stored
// again. Its methods are safe for concurrent use.
type tailLog struct {
	older  hraft.LogStore
	stable hraft.StableStore
	path   string
	// isEnabled lets new entries go to the file. It is set only while raft runs, not for a repair.
	isEnabled bool

	// writing is held during a change, and guards the next three fields.
	writing  sync.Mutex
	file     *os.File
	next     position
	createAt time.Time

	mu      sync.Mutex
	content tailContent
}

func newTailLog(older hraft.LogStore, stable hraft.StableStore, dir string) *tailLog {
	return &tailLog{older: older, stable: stable, path: filepath.Join(dir, tailFile)}
}

// load reads the entries that a crash has left in the file. After an error, the log has those that are intact.
func (t *tailLog) load() error {
	stored, err := t.stable.Get([]byte(keyTail))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		if _, err := os.Stat(t.path); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	} else if err != nil {
		return err
	}
	if len(stored) != 16 || binary.BigEndian.Uint64(stored) != ^binary.BigEndian.Uint64(stored[8:]) {
		return fmt.Errorf("the generation of %s is damaged: %w", tailFile, errTailEnd)
	}
	t.next.generation = binary.BigEndian.Uint64(stored)
	if t.next.generation != noTail {
		t.content, err = readTail(t.path, t.next.generation)
	}
	return err
}

// hasAllAfter reports whether the log is complete after an index, although load has found damage.
func (t *tailLog) hasAllAfter(index uint64) bool {
	for i := index + 1; i <= t.current().last; i++ {
		if t.GetLog(i, new(hraft.Log)) != nil {
			return false
		}
	}
	return true
}

// retire moves all entries to bbolt, which then needs no tail.
func (t *tailLog) retire() error {
	t.writing.Lock()
	defer t.writing.Unlock()
	if t.next.generation == noTail {
		return nil
	}
	if err := t.moveLocked(nil, noTail); err != nil {
		return err
	}
	return t.closeLocked()
}

// close releases the file without a write.
func (t *tailLog) close() error {
	t.writing.Lock()
	defer t.writing.Unlock()
	return t.closeLocked()
}

func (t *tailLog) closeLocked() error {
	f := t.file
	t.file = nil
	t.isEnabled = false
	if f == nil {
		return nil
	}
	return f.Close()
}

func (t *tailLog) current() tailContent {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.content
}

func (t *tailLog) publish(c tailContent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.content = c
}

// FirstIndex looks at the tail before bbolt, as all readers do, so that a concurrent move hides nothing.
func (t *tailLog) FirstIndex() (uint64, error) {
	c := t.current()
	first, err := t.older.FirstIndex()
	if err == nil && first == 0 && len(c.entries) > 0 {
		first = c.entries[0].Index
	}
	return first, err
}

func (t *tailLog) LastIndex() (uint64, error) {
	c := t.current()
	last, err := t.older.LastIndex()
	return max(last, c.last), err
}

func (t *tailLog) GetLog(index uint64, l *hraft.Log) error {
	for _, e := range slices.Backward(t.current().entries) {
		if e.Index == index {
			*l = *e
			return nil
		}
	}
	return t.older.GetLog(index, l)
}

func (t *tailLog) StoreLog(l *hraft.Log) error { return t.StoreLogs([]*hraft.Log{l}) }

// StoreLogs keeps the entries, which the caller must not change afterwards.
func (t *tailLog) StoreLogs(entries []*hraft.Log) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	last, err := t.LastIndex()
	if err != nil || len(entries) == 0 {
		return err
	}
	if entries[0].Index <= last { // a repeated move must not undo this
		if err := t.emptyLocked(nil); err != nil {
			return err
		}
		return t.older.StoreLogs(entries)
	}
	if err := t.openLocked(); err != nil {
		return err
	}
	if t.file == nil {
		return t.emptyLocked(entries)
	}
	last = entries[len(entries)-1].Index
	record, err := t.next.encode(last, entries)
	if err != nil {
		return err
	}
	if len(record) > maxRecord || t.next.offset+len(record)+tailPage > tailSize {
		return t.emptyLocked(entries)
	}
	if err := t.appendLocked(record, last); err != nil {
		return err
	}
	t.publish(tailContent{entries: append(t.current().entries, entries...), last: last})
	return nil
}

func (t *tailLog) DeleteRange(from, to uint64) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	if c := t.current(); len(c.entries) > 0 && to >= c.entries[0].Index {
		if err := t.emptyLocked(nil); err != nil {
			return err
		}
	}
	return t.older.DeleteRange(from, to)
}

// appendLocked writes and syncs a record, and then confirms it with an empty one.
func (t *tailLog) appendLocked(record []byte, last uint64) error {
	if _, err := t.file.WriteAt(record, int64(t.next.offset)); err != nil {
		return err
	}
	if err := durable.SyncData(t.file); err != nil {
		return err
	}
	t.next.offset += len(record)
	empty, err := t.next.encode(last, nil)
	if err == nil {
		_, err = t.file.WriteAt(empty, int64(t.next.offset))
	}
	return err
}

// openLocked begins to use the file, if it is enabled. If it cannot be created, the log continues in bbolt alone.
func (t *tailLog) openLocked() error {
	if t.file != nil || !t.isEnabled || time.Now().Before(t.createAt) {
		return nil
	}
	t.createAt = time.Now().Add(createPause)
	generation := newGeneration()
	if _, unusable := readTail(t.path, generation); unusable != nil {
		if err := t.moveLocked(nil, noTail); err != nil { // a file without a stored generation would be damage
			return err
		}
		if createTail(t.path) != nil {
			return nil
		}
	}
	f, err := os.OpenFile(t.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	t.file = f
	return t.moveLocked(nil, generation)
}

func newGeneration() uint64 { return rand.Uint64() | 1 }

// emptyLocked stores the tail's entries in bbolt, followed by more.
func (t *tailLog) emptyLocked(more []*hraft.Log) error {
	switch {
	case len(t.current().entries) > 0:
		return t.moveLocked(more, newGeneration())
	case len(more) > 0:
		return t.older.StoreLogs(more)
	}
	return nil
}

// moveLocked is like emptyLocked, and then begins a generation.
func (t *tailLog) moveLocked(more []*hraft.Log, generation uint64) error {
	if all := slices.Concat(t.current().entries, more); len(all) > 0 {
		if err := t.older.StoreLogs(all); err != nil {
			return err
		}
	}
	value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, generation), ^generation)
	if err := t.stable.Set([]byte(keyTail), value); err != nil {
		return err
	}
	t.next = position{generation: generation}
	t.publish(tailContent{})
	return nil
}
