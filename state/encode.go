package state

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"
)

// MaxBatch is the most that an encoded batch may take, in bytes: one raft entry.
const MaxBatch = 1536 << 10

// wireBatch is the content: JSON, because objects are Docker's own types, which promise compatible JSON.
type wireBatch struct {
	Time time.Time `json:"Time"`
	Ops  []wireOp  `json:"Ops"`
}

type wireOp struct {
	Action     Action          `json:"Action"`
	Kind       Kind            `json:"Kind"`
	Key        string          `json:"Key,omitempty"`    // Delete, Verify
	Object     json.RawMessage `json:"Object,omitempty"` // Create, Update
	Parts      []string        `json:"Parts,omitempty"`  // with Key, in place of Object
	Expected   uint64          `json:"Expected,omitempty"`
	SpecChange bool            `json:"SpecChange,omitempty"`
}

// Encode returns the log entry: one byte with the level that a program must support to apply it, then the content.
// level is the swarm's; a batch that raises the level has the new one. It fails with ErrTooLarge over MaxBatch bytes.
// The same batch always gives the same bytes. For a deletion, only the object's key is included.
func (b Batch) Encode(level int) ([]byte, error) {
	for _, op := range b.Ops {
		if c, ok := op.Object.(*Cluster); ok && c != nil {
			level = max(level, c.Level)
		}
	}
	if level > Level {
		return nil, Newer(level)
	}
	if level < Oldest {
		return nil, fmt.Errorf("%w: an entry of level %d", ErrInvalid, level)
	}

	w := wireBatch{Time: b.Time.UTC().Round(0), Ops: make([]wireOp, len(b.Ops))}
	for i, op := range b.Ops {
		var err error
		if w.Ops[i], err = encodeOp(op); err != nil {
			return nil, fmt.Errorf("encode op %d: %w", i, err)
		}
	}
	var buf bytes.Buffer
	buf.WriteByte(byte(level))
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(w); err != nil {
		return nil, fmt.Errorf("encode batch: %w", err)
	}
	if buf.Len() > MaxBatch {
		return nil, fmt.Errorf("%w: %d bytes, at most %d: change less at once", ErrTooLarge, buf.Len(), MaxBatch)
	}
	return buf.Bytes(), nil
}

func encodeOp(op Op) (wireOp, error) {
	if isNil(op.Object) {
		return wireOp{}, fmt.Errorf("%w: %s without an object", ErrInvalid, op.Action)
	}
	w := wireOp{Action: op.Action, Kind: op.Object.Kind(), Expected: op.Expected, SpecChange: op.SpecChange}
	switch op.Action {
	case Delete, Verify:
		w.Key = op.Object.Key()
	case Create, Update:
		if p, isSplit := op.Object.(*inParts); isSplit {
			w.Key, w.Parts = p.Key(), p.ids
			break
		}
		data, err := marshalObject(packed(op.Object))
		if err != nil {
			return wireOp{}, fmt.Errorf("%s %s: %w", w.Kind, op.Object.Key(), err)
		}
		w.Object = data
	default:
		return wireOp{}, fmt.Errorf("%w: unknown action %q", ErrInvalid, op.Action)
	}
	return w, nil
}

// DecodeBatch reads what Encode wrote. An unknown action or kind is an error (ErrInvalid), as is anything over MaxBatch
// bytes (ErrTooLarge), and a level above this program's (ErrNewer).
func DecodeBatch(data []byte) (Batch, error) {
	if len(data) > MaxBatch {
		return Batch{}, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(data), MaxBatch)
	}
	if len(data) == 0 {
		return Batch{}, fmt.Errorf("%w: empty", ErrInvalid)
	}
	level := int(data[0])
	if level > Level {
		return Batch{}, Newer(level)
	}
	if level == 0 {
		return Batch{}, fmt.Errorf("%w: level 0", ErrInvalid)
	}
	var w wireBatch
	if err := json.Unmarshal(data[1:], &w); err != nil {
		return Batch{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	b := Batch{Time: w.Time.UTC(), Ops: make([]Op, len(w.Ops))}
	for i, op := range w.Ops {
		var err error
		if b.Ops[i], err = op.decode(level); err != nil {
			return Batch{}, fmt.Errorf("decode op %d: %w", i, err)
		}
	}
	return b, nil
}

func (w wireOp) decode(level int) (Op, error) {
	op := Op{Action: w.Action, Expected: w.Expected, SpecChange: w.SpecChange}
	var err error
	switch w.Action {
	case Delete, Verify:
		op.Object, err = newObjectWithKey(w.Kind, w.Key)
	case Create, Update:
		op.Object, err = w.object(level)
	default:
		err = fmt.Errorf("%w: unknown action %q", ErrInvalid, w.Action)
	}
	return op, err
}

func (w wireOp) object(level int) (Object, error) {
	if len(w.Parts) == 0 {
		return decodeObject(w.Kind, w.Object, level)
	}
	stub, err := newObjectWithKey(w.Kind, w.Key)
	if err != nil {
		return nil, err
	}
	return &inParts{Object: stub, ids: w.Parts}, nil
}

func decodeObject(k Kind, data []byte, level int) (Object, error) {
	o := newObject(k)
	if o == nil {
		return nil, unknownKind(k)
	}
	if len(data) == 0 {
		return nil, fmt.Errorf("%w: %s without content", ErrInvalid, k)
	}
	if err := unmarshalObject(data, o); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrInvalid, k, err)
	}
	return unpacked(o, level), nil
}
