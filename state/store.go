package state

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"
)

// Errors of Apply. A batch that fails changes nothing.
var (
	ErrExists       = errors.New("object already exists")
	ErrNameConflict = errors.New("name conflicts with an existing object")
	ErrNotFound     = errors.New("object does not exist")
	ErrSequence     = errors.New("update out of sequence")
	// ErrTaken: an address, VIP or ingress port of the batch already has another owner.
	ErrTaken = errors.New("already taken")
	// ErrInvalid: the batch is invalid whatever the store holds (no object, no key, a malformed address).
	ErrInvalid = errors.New("invalid batch")
	// ErrTooLarge: the encoded batch would exceed MaxBatch. Propose it in parts.
	ErrTooLarge = errors.New("batch too large")
	// ErrNotLeader: only the leader commits batches; nothing was changed. This error is raft's.
	ErrNotLeader = errors.New("this manager is not the leader")
	// ErrLagged ends a Watch that fell too far behind, or whose store was restored from a snapshot: take a new view.
	ErrLagged = errors.New("watch lagged behind")
)

// Store holds the cluster's objects. All methods are safe for concurrent use; Apply and Restore serialize.
type Store struct {
	mu    sync.RWMutex
	now   *edition
	index uint64
	// applied is closed and replaced whenever index grows.
	applied chan struct{}
	// tail is the empty link for the next commit.
	tail    *link
	watches map[*Watch]struct{}
}

// New returns an empty store.
func New() *Store {
	return &Store{now: newEdition(), applied: make(chan struct{}), tail: newLink(0), watches: map[*Watch]struct{}{}}
}

// Index is the raft index of the last applied batch (also of refused ones).
func (s *Store) Index() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index
}

// View is an immutable snapshot.
func (s *Store) View() View {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.view()
}

// view returns the current view. The caller holds mu.
func (s *Store) view() View { return View{at: s.now, index: s.index} }

// Branch returns an independent store with the same content. Changes in one do not affect the other.
func (s *Store) Branch() *Store {
	out := New()
	s.mu.Lock() // trees are copied one at a time
	defer s.mu.Unlock()
	out.now, out.index = s.now.next(s.index), s.index
	for i, t := range out.now.tables {
		out.now.tables[i] = t.copy(s.index)
	}
	return out
}

// WaitIndex blocks until the store has applied index.
func (s *Store) WaitIndex(ctx context.Context, index uint64) error {
	for {
		s.mu.RLock()
		now, applied := s.index, s.applied
		s.mu.RUnlock()
		if now >= index {
			return nil
		}
		select {
		case <-applied:
		case <-ctx.Done():
			return fmt.Errorf("wait for index %d (at %d): %w", index, now, context.Cause(ctx))
		}
	}
}

// Apply changes the store by one batch, at a raft index that is greater than every index before. It is deterministic:
// the same batches at the same indexes result in the same store, and refused batches are refused everywhere. Apply is
// atomic: if it fails, only Index has changed.
//
// Each Op sees the effect of those before it; uniqueness of names, addresses and ports is checked against the state
// after the whole batch, so one batch may move an address from one task to another.
//
// The store keeps copies: the caller may reuse the batch.
func (s *Store) Apply(index uint64, b Batch) error { return s.apply(index, b, Object.CloneObject) }

// ApplyOwn is Apply for a batch whose objects are not used elsewhere, such as one that was just decoded: the store
// keeps them without a copy. The caller must not use them again, even after an error.
func (s *Store) ApplyOwn(index uint64, b Batch) error {
	return s.apply(index, b, func(o Object) Object { return o })
}

func (s *Store) apply(index uint64, b Batch, own func(Object) Object) error {
	ops, err := s.View().joinOps(b.Ops) // it takes long, and readers need not wait for it
	s.mu.Lock()
	defer s.mu.Unlock()
	if index <= s.index {
		return fmt.Errorf("%w: index %d after %d", ErrInvalid, index, s.index)
	}
	if err != nil {
		s.advance(index)
		return err
	}
	e := edit{edition: s.now.next(index), index: index, time: b.Time.UTC().Round(0), own: own}
	changes, err := e.apply(ops)
	if err == nil {
		s.now = e.edition
	}
	s.advance(index)
	if err != nil {
		return err
	}
	s.publish(Commit{Index: index, Time: b.Time, Changes: changes, View: s.view()})
	return nil
}

// advance sets the index, and wakes the callers of WaitIndex. The caller holds mu.
func (s *Store) advance(index uint64) {
	s.index = index
	close(s.applied)
	s.applied = make(chan struct{})
}

// edit is a batch that is being applied.
type edit struct {
	*edition
	index uint64
	time  time.Time
	own   func(Object) Object // returns the copy of an op's object that the store may keep
}

func (e edit) apply(ops []Op) ([]Change, error) {
	changes := make([]Change, 0, len(ops))
	for i, op := range ops {
		c, err := e.applyOp(op)
		if err != nil {
			return nil, fmt.Errorf("op %d: %w", i, err)
		}
		if op.Action == Verify {
			continue
		}
		changes = append(changes, c)
	}
	if err := e.moveClaims(changes); err != nil {
		return nil, err
	}
	removed, err := e.releaseParts(ops, changes)
	if err != nil {
		return nil, err
	}
	return append(changes, removed...), nil
}

func (e edit) applyOp(op Op) (Change, error) {
	if isNil(op.Object) {
		return Change{}, fmt.Errorf("%w: %s without an object", ErrInvalid, op.Action)
	}
	kind, key := op.Object.Kind(), op.Object.Key()
	if key == "" || strings.IndexByte(key, 0) >= 0 {
		return Change{}, fmt.Errorf("%w: %s %s with ID %q", ErrInvalid, op.Action, kind, key)
	}
	t, err := e.change(kind)
	if err != nil {
		return Change{}, err
	}
	old, row := t.get(key)
	switch op.Action {
	case Create:
		if old != nil {
			return Change{}, fmt.Errorf("create %s %s: %w", kind, key, ErrExists)
		}
		o := e.keep(nil, op)
		t.insert(o)
		return Change{New: o}, nil
	case Update, Delete, Verify:
		if old == nil {
			return Change{}, fmt.Errorf("%s %s %s: %w", op.Action, kind, key, ErrNotFound)
		}
		at := old.Head().Modified
		isUnconditional := op.Action == Delete && op.Expected == 0
		if op.Expected != at && !isUnconditional {
			return Change{}, fmt.Errorf("%s %s %s: %w: expected %d, is at %d", op.Action, kind, key, ErrSequence,
				op.Expected, at)
		}
		switch op.Action {
		case Verify:
			return Change{}, nil
		case Delete:
			t.remove(row, old)
			return Change{Old: old}, nil
		}
		o := e.keep(old, op)
		t.replace(row, old, o)
		return Change{Old: old, New: o}, nil
	}
	return Change{}, fmt.Errorf("%w: unknown action %q", ErrInvalid, op.Action)
}

// keep returns the op's object as it is stored, with an updated header.
func (e edit) keep(old Object, op Op) Object {
	var o Object
	var parts []string
	if p, isSplit := op.Object.(*inParts); isSplit {
		o, parts = p.Object, p.ids
	} else {
		o = e.own(op.Object)
	}
	if d, isDeploy := o.(*Deploy); isDeploy {
		d.Parts = parts
	}
	h := o.Head()
	if old != nil {
		h.Meta = old.Head().Meta
	} else {
		h.CreatedAt = e.time
	}
	if old == nil || op.SpecChange {
		h.Version.Index = e.index
		h.UpdatedAt = e.time
	}
	h.Modified = e.index
	return o
}

// isNil also recognizes typed nil pointers, which an interface comparison does not.
func isNil(o Object) bool {
	v := reflect.ValueOf(o)
	return !v.IsValid() || (v.Kind() == reflect.Pointer && v.IsNil())
}
