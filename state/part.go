package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
)

// A deploy has the specs of a whole stack, so it may not fit into a log entry. Batch.Split then cuts its text into
// parts, which earlier batches store, and the deploy's own batch only lists them. Apply joins them, so readers always
// see whole objects. The store removes a part together with the last deploy that lists it.

// KindPart is the kind of Part.
const KindPart Kind = "part"

// Part is a piece of an object's text. It never changes.
type Part struct {
	// ID is a hash of Data, so that the versions of a deploy share the parts in which they do not differ.
	ID string `json:"ID"`
	Header
	Data []byte `json:"Data"`
}

// Kind implements Object.
func (p *Part) Kind() Kind { return KindPart }

// Key implements Object.
func (p *Part) Key() string { return p.ID }

// CloneObject implements Object. The clone shares Data.
func (p *Part) CloneObject() Object { return new(*p) }

// UnusedParts lists the parts that no deploy lists. Their batch is about to be proposed, was refused, or has lost its
// leader.
func (v View) UnusedParts() []*Part {
	parts := list[*Part](v, KindPart, "")
	if len(parts) == 0 {
		return nil
	}
	used := v.at.usedParts()
	return slices.DeleteFunc(parts, func(p *Part) bool { return used[p.ID] })
}

func (e *edition) usedParts() map[string]bool {
	used := map[string]bool{}
	for o := range e.table(KindDeploy).each("") {
		for _, id := range o.(*Deploy).Parts {
			used[id] = true
		}
	}
	return used
}

// inParts is the object of an op whose entry has only the object's key and the IDs of its parts.
type inParts struct {
	Object
	ids []string
}

const (
	// splitAbove is the size of a batch's objects from which on they are stored in parts, except for those of up to
	// keepWhole bytes.
	splitAbove = 512 << 10
	keepWhole  = 2 << 10
	// partsPerBatch limits the data in a batch of parts, which base64 enlarges by a third.
	partsPerBatch = MaxBatch / 2
)

// Split returns the batches to propose in b's place, in order. The last one makes b's whole change, and those before it
// create the parts that v lacks. That is b alone, unless it is large and stores a deploy. Only deploys may
// exceed MaxBatch by themselves.
//
// If the store has changed since v, a batch may fail with ErrExists or ErrNotFound: split b again.
func (b Batch) Split(v View) ([]Batch, error) {
	storesDeploy := func(op Op) bool { return op.stores() && op.Object.Kind() == KindDeploy }
	if !slices.ContainsFunc(b.Ops, storesDeploy) {
		return []Batch{b}, nil
	}
	b.Ops = slices.Clone(b.Ops)
	texts, total := make([][]byte, len(b.Ops)), 0
	for i, op := range b.Ops {
		if p, isSplit := op.Object.(*inParts); isSplit {
			b.Ops[i].Object = p.Object
		}
		if !op.stores() || op.Object.Kind() == KindCluster { // Encode reads the level from that
			continue
		}
		var err error
		if texts[i], err = textOf(b.Ops[i].Object); err != nil {
			return nil, fmt.Errorf("split op %d: %w", i, err)
		}
		total += len(texts[i])
	}
	if total <= splitAbove {
		return []Batch{b}, nil
	}
	var parts []*Part
	for i, text := range texts {
		if len(text) <= keepWhole {
			continue
		}
		split := &inParts{Object: b.Ops[i].Object}
		for _, p := range cut(text) {
			split.ids = append(split.ids, p.ID)
			parts = append(parts, p)
		}
		b.Ops[i].Object = split
	}
	return append(b.createMissing(v, parts), b), nil
}

func (op Op) stores() bool { return !isNil(op.Object) && (op.Action == Create || op.Action == Update) }

// textOf returns what the parts of an object hold. Apply sets the header anyway, and a deploy's would shift all of its
// text whenever it grows.
func textOf(o Object) ([]byte, error) {
	if d, isDeploy := o.(*Deploy); isDeploy {
		bare := *d
		bare.Header = Header{Stored: d.Stored}
		o = &bare
	}
	return marshalObject(packed(o))
}

// createMissing returns the batches that create those parts which v lacks.
func (b Batch) createMissing(v View, parts []*Part) (batches []Batch) {
	created, size := map[string]bool{}, 0
	for _, p := range parts {
		if created[p.ID] || v.at.get(KindPart, p.ID) != nil {
			continue
		}
		created[p.ID] = true
		size += len(p.Data)
		if len(batches) == 0 || size > partsPerBatch {
			batches = append(batches, Batch{Time: b.Time})
			size = len(p.Data)
		}
		last := &batches[len(batches)-1]
		last.Ops = append(last.Ops, Op{Action: Create, Object: p})
	}
	return batches
}

// The sizes of parts. Beyond minPart, one position in 2^cutBits ends a part.
const (
	minPart = 32 << 10
	maxPart = 128 << 10
	cutBits = 13
)

// cut divides a text into parts at places that depend on its content, so that an insertion changes only the parts
// around it. Each step of a deploy then writes little more than its own progress.
func cut(text []byte) (parts []*Part) {
	for len(text) > 0 {
		n := partLength(text[:min(len(text), maxPart)])
		sum := sha256.Sum256(text[:n])
		parts = append(parts, &Part{ID: hex.EncodeToString(sum[:20]), Data: text[:n:n]})
		text = text[n:]
	}
	return parts
}

// partLength returns where the first part of a text ends, by a rolling hash of the last 64 bytes (Gear, as in FastCDC).
func partLength(text []byte) int {
	const goldenRatio = 0x9e3779b97f4a7c15
	var hash uint64
	for i := minPart - 64; i < len(text); i++ {
		hash = hash<<1 + uint64(text[i])*goldenRatio
		if i >= minPart && hash>>(64-cutBits) == 0 {
			return i
		}
	}
	return len(text)
}

// join returns the object that parts hold. It must have the kind and key of stub.
func (e *edition) join(stub Object, ids []string, level int) (Object, error) {
	kind, key := stub.Kind(), stub.Key()
	pieces := make([][]byte, len(ids))
	for i, id := range ids {
		p, exists := e.get(KindPart, id).(*Part)
		if !exists {
			return nil, fmt.Errorf("part %s of %s %s: %w", id, kind, key, ErrNotFound)
		}
		pieces[i] = p.Data
	}
	text := bytes.Join(pieces, nil)
	if kind != KindDeploy && len(text) > MaxBatch { // a snapshot has it in one line
		return nil, fmt.Errorf("%w: %s %s has %d bytes, at most %d", ErrTooLarge, kind, key, len(text), MaxBatch)
	}
	o, err := decodeObject(kind, text, level)
	if err != nil {
		return nil, err
	}
	if o.Key() != key {
		return nil, fmt.Errorf("%w: the parts of %s %s hold %s", ErrInvalid, kind, key, o.Key())
	}
	return o, nil
}

// joinOps returns ops whose objects in parts have their content, which is the store's own.
func (v View) joinOps(ops []Op) ([]Op, error) {
	isSplit := func(op Op) bool {
		_, is := op.Object.(*inParts)
		return is
	}
	if !slices.ContainsFunc(ops, isSplit) {
		return ops, nil
	}
	ops = slices.Clone(ops)
	for i, op := range ops {
		if p, is := op.Object.(*inParts); is {
			o, err := v.at.join(p.Object, p.ids, v.Level())
			if err != nil {
				return nil, fmt.Errorf("op %d: %w", i, err)
			}
			ops[i].Object = &inParts{Object: o, ids: p.ids}
		}
	}
	return ops, nil
}

// releaseParts removes the parts that a batch has used or given up, unless a deploy lists them, and returns those
// changes. It refuses a batch that deletes a part which a deploy lists.
func (e edit) releaseParts(ops []Op, changes []Change) (removed []Change, _ error) {
	var released, deleted []string
	for _, op := range ops {
		if p, isSplit := op.Object.(*inParts); isSplit {
			released = append(released, p.ids...)
		}
	}
	for _, c := range changes {
		switch old := c.Old.(type) {
		case *Deploy:
			released = append(released, old.Parts...)
		case *Part:
			deleted = append(deleted, old.ID)
		}
	}
	if len(released)+len(deleted) == 0 {
		return nil, nil
	}
	used := e.usedParts()
	for _, id := range deleted {
		if used[id] {
			return nil, fmt.Errorf("change part %s: %w: a deploy lists it", id, ErrSequence)
		}
	}
	t, err := e.change(KindPart)
	if err != nil {
		return nil, err
	}
	for _, id := range released {
		if old, row := t.get(id); old != nil && !used[id] {
			t.remove(row, old)
			removed = append(removed, Change{Old: old})
		}
	}
	return removed, nil
}
