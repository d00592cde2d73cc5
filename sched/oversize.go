package sched

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// proposeInParts proposes a batch, in several parts if it does not fit into one entry of the log. It returns the index
// of the last accepted part. After an error, rest is what was not accepted. If that error is state.ErrTooLarge, rest
// begins with a unit that does not fit by itself.
func (m *loop) proposeInParts(ctx context.Context, b batch) (last uint64, rest batch, err error) {
	done := 0
	for size := len(b.Ops); done < len(b.Ops); {
		part := b.from(done).head(size)
		index, err := m.proposer.Propose(ctx, part.Batch)
		switch {
		case err == nil:
			last = index
			done += len(part.Ops)
		case errors.Is(err, state.ErrTooLarge) && !part.isOneUnit():
			size = len(part.Ops) / 2
		case errors.Is(err, state.ErrTooLarge) && part.separateNodes():
		default:
			return last, b.from(done), err
		}
	}
	return last, batch{}, nil
}

// from returns the batch without its first n changes.
func (b batch) from(n int) batch {
	b.Ops, b.entries = b.Ops[n:], b.entries[n:]
	return b
}

// head returns the batch's first units, as far as they have up to n changes, and at least one unit.
func (b batch) head(n int) batch {
	end := 0
	for unit := range units(b.entries) {
		if end > 0 && end+len(unit) > n {
			break
		}
		end += len(unit)
	}
	b.Ops, b.entries = b.Ops[:end], b.entries[:end]
	return b
}

func (b batch) isOneUnit() bool {
	return !slices.ContainsFunc(b.entries, func(e draftEntry) bool { return e.unit != b.entries[0].unit })
}

// separateNodes makes a unit of each change, if the batch has several nodes and nothing else, and reports whether it
// did. Their claims are better stored one by one than never.
func (b batch) separateNodes() bool {
	isOther := func(e draftEntry) bool { return e.any.Kind() != state.KindNode }
	if len(b.entries) < 2 || slices.ContainsFunc(b.entries, isOther) {
		return false
	}
	for i := range b.entries {
		b.entries[i].unit = -1 - i
	}
	return true
}

// setAside stops work on the objects of a reverted unit that cannot be stored, until somebody changes them. Otherwise
// each pass would draft the unit again, and lose the changes that follow it.
func (m *loop) setAside(unit batch) {
	b := m.parts.board
	seen := map[objectKey]bool{}
	for _, e := range unit.entries {
		o := e.any
		switch part := o.(type) {
		case *state.Task:
			o = &state.Service{ID: part.ServiceID}
		case *state.Revision:
			o = &state.Service{ID: part.ServiceID}
		}
		key, stored := objectKey{o.Kind(), o.Key()}, b.get(o)
		if stored == nil || seen[key] {
			continue
		}
		seen[key] = true
		b.setAside[key] = aside{object: stored, frozen: b.isSetAside(stored)}
		m.log.Error("object is too large to be changed, so the leader leaves it as it is: make it smaller",
			string(stored.Kind()), stored.Key())
	}
}

// recordSetAside stores which objects are set aside, so that every manager can tell their users.
func (m *loop) recordSetAside(ctx context.Context, in *commitQueue) error {
	b := m.parts.board
	cluster := b.view.Cluster()
	if cluster == nil || len(b.setAside)+len(cluster.SetAside) == 0 {
		return nil
	}
	record := map[string]uint64{}
	for key, a := range b.setAside {
		if o := b.get(a.object); o != nil && b.isSetAside(o) {
			record[state.SetAsideKey(o)] = o.Head().Modified
		} else {
			delete(b.setAside, key)
		}
	}
	if maps.Equal(record, cluster.SetAside) {
		return nil
	}
	next := cluster.Clone()
	next.SetAside = record
	op := state.Op{Action: state.Update, Object: next, Expected: cluster.Modified}
	index, err := m.proposer.Propose(ctx, state.Batch{Ops: []state.Op{op}, Time: now(m.clock)})
	if refusal(err) {
		return nil // the next pass tries again
	}
	if err != nil {
		return fmt.Errorf("record the objects that are too large: %w", err)
	}
	return m.awaitCommits(ctx, index, in)
}
