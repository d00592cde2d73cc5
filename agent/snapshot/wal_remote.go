package snapshot

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// ActionPushWAL is the last element of the URL to which a Remote sends WAL.
const ActionPushWAL = "push-wal"

// Further messages between nodes. The sender of msgChunks for ActionPushWAL puts the ID of the run first.
const (
	msgObject = 'O' // the size and the name of an object of the WAL
	msgChunks = 'C'
	msgEnd    = 'N' // the index and the time of the point after the last msgObject
)

// maxWALObjects limits a listing from another node.
const maxWALObjects = 1 << 20

func (o walObject) message() []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(o.size)), o.name()...)
}

func (w *wire) receiveObject() (walObject, error) {
	raw, err := w.receive(msgObject, 128)
	if err != nil {
		return walObject{}, err
	}
	if len(raw) > 4 {
		if o, ok := parseWALObject(string(raw[4:]), int64(binary.BigEndian.Uint32(raw))); ok {
			return o, nil
		}
	}
	return walObject{}, errors.New("the other node sent a malformed name")
}

func (r *Repository) serveWALList(ctx context.Context, w *wire) error {
	objects, err := r.listWAL(ctx)
	for _, o := range objects {
		if err == nil {
			err = w.send(msgObject, o.message())
		}
	}
	return err
}

func (r *Repository) serveWALEnds(ctx context.Context, w *wire) error {
	pieces, err := r.walPieces(ctx)
	for _, p := range pieces {
		end := binary.BigEndian.AppendUint64(nil, uint64(p.end.Index))
		end = binary.BigEndian.AppendUint64(end, uint64(p.end.Time.UnixNano()))
		if err == nil {
			err = errors.Join(w.send(msgObject, p.message()), w.send(msgEnd, end))
		}
	}
	return err
}

func (r *Repository) serveWAL(ctx context.Context, w *wire) error {
	o, err := w.receiveObject()
	if err != nil {
		return err
	}
	chunks, err := (&WAL{src: r}).read(ctx, o)
	if err != nil {
		return err
	}
	return w.send(msgChunks, sealer{}.appendChunks(nil, chunks, ""))
}

// servePushWAL takes chunks of a run if accept would take that run's snapshot. So a holder can extend only the
// snapshots of its own epoch.
func (r *Repository) servePushWAL(ctx context.Context, w *wire, accept func(Header) error) error {
	raw, err := w.receive(msgChunks, maxWALObject)
	if err != nil {
		return err
	}
	at := min(len(raw), len(NewRun()))
	b := WALBatch{string(raw[:at]), sealer{}.openChunks(raw[at:], "")}
	for _, c := range b.chunks {
		at += 4 + len(c)
	}
	if !ValidID(b.run) || len(b.chunks) == 0 || at != len(raw) {
		return damaged("the WAL has arrived damaged")
	}
	headers, err := r.Snapshots(ctx)
	if err != nil {
		return err
	}
	// The oldest counts, because a later holder could give its own snapshot the run of an earlier one.
	for _, h := range slices.Backward(headers) {
		if h.Run() == b.run {
			if err := accept(h); err != nil {
				return err
			}
			return r.PushWAL(ctx, b)
		}
	}
	return fmt.Errorf("the snapshot that this WAL continues: %w", ErrNotFound)
}

// PushWAL returns when the other node has a batch on its disk. That node must have a snapshot of the batch's run.
func (m *Remote) PushWAL(ctx context.Context, b WALBatch) error {
	body := sealer{}.appendChunks([]byte(b.run), b.chunks, "")
	return m.call(ctx, ActionPushWAL, msgChunks, body, func(w *wire) error {
		_, err := w.receive(msgError, 0) // no message of that kind is returned: this is the outcome
		io.CopyN(io.Discard, w.in, 16)   // the end, so that the connection is used again
		return err
	})
}

func (m *Remote) listWAL(ctx context.Context) (objects []walObject, err error) {
	err = m.call(ctx, "wal-objects", msgDone, nil, func(w *wire) error {
		for len(objects) < maxWALObjects {
			o, err := w.receiveObject()
			if err != nil {
				return err
			}
			objects = append(objects, o)
		}
		return errors.New("the list is too long")
	})
	return objects, err
}

func (m *Remote) readWAL(ctx context.Context, o walObject) (chunks []chunk, err error) {
	err = m.call(ctx, "wal", msgObject, o.message(), func(w *wire) error {
		raw, err := w.receive(msgChunks, maxWALObject)
		chunks = sealer{}.openChunks(raw, "")
		io.CopyN(io.Discard, w.in, 16) // as above
		return err
	})
	return chunks, err
}

func (m *Remote) walPieces(ctx context.Context) (pieces []walPiece, err error) {
	err = m.call(ctx, "wal-ends", msgDone, nil, func(w *wire) error {
		for len(pieces) < maxWALObjects {
			o, err := w.receiveObject()
			if err != nil {
				return err
			}
			raw, err := w.receive(msgEnd, 16)
			if err != nil || len(raw) != 16 {
				return fmt.Errorf("the other node sent no end for an object of the WAL: %v", err)
			}
			at := time.Unix(0, int64(binary.BigEndian.Uint64(raw[8:]))).UTC()
			pieces = append(pieces, walPiece{o, WALPoint{int64(binary.BigEndian.Uint64(raw)), at}})
		}
		return errors.New("the list is too long")
	})
	return pieces, err
}
