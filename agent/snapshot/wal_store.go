package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// WAL that the newest snapshot does not need is kept for walAge. It may take minWALSpace, or twice the size of the
	// volumes if that is more.
	walAge      = 48 * time.Hour
	minWALSpace = 2 << 30
	// walObjectAge is how long a node appends to one object. Only whole objects are pruned.
	walObjectAge = time.Hour
)

// walTail is the end of the run that a node's repository has received last.
type walTail struct {
	stored atomic.Int64 // the size of all runs

	// writing is held during a write, and mu only for the fields, so that readers do not wait for the disk.
	writing sync.Mutex
	mu      sync.Mutex
	// object is where the next chunks are appended, and chunks is its content. While chunks is empty, only object.run
	// is valid. next is the index of the next chunk.
	object walObject
	chunks []chunk
	next   int64
}

func (t *walTail) set(o walObject, chunks []chunk, next int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.object, t.chunks, t.next = o, chunks, next
}

func (r *Repository) walName(o walObject) string { return "wal/" + r.setDir + o.name() }

func (r *Repository) listWAL(ctx context.Context) (objects []walObject, _ error) {
	sizes, err := r.backend.list(ctx, "wal/"+r.setDir)
	for name, size := range sizes {
		if o, ok := parseWALObject(path.Base(name), size); ok {
			objects = append(objects, o)
		}
	}
	return objects, err
}

func (r *Repository) readWAL(ctx context.Context, o walObject) ([]chunk, error) {
	if o.size == 0 {
		return nil, nil
	}
	stored, err := r.backend.get(ctx, r.walName(o), 0, o.size)
	if err != nil {
		return nil, err
	}
	return r.sealer.openChunks(stored, r.walName(o)), nil
}

// AppendWAL adds the bytes at a position of the WAL to the holder's own repository, as the chunks from index on, and
// returns the next index. Without data it records that there was no new WAL. It does not wait for the disk, which the
// database needs, so a loss of power may cost the end of the run.
func (r *Repository) AppendWAL(
	ctx context.Context, run string, index int64, read time.Time, lsn uint64, data []byte,
) (next int64, _ error) {
	var chunks []chunk
	for next = index; len(chunks) == 0 || len(data) > 0; next++ {
		n := min(len(data), chunkSize)
		chunks = append(chunks, newChunk(next, read, lsn, data[:n]))
		lsn, data = lsn+uint64(n), data[n:]
	}
	return next, r.storeWAL(ctx, run, chunks, lazily)
}

// durability says whether a write waits for the disk.
type durability bool

const lazily, durably durability = false, true

// storeWAL adds consecutive chunks to a node's repository. It skips chunks before the stored end of the run.
func (r *Repository) storeWAL(ctx context.Context, run string, chunks []chunk, how durability) error {
	t := &r.tail
	t.writing.Lock()
	defer t.writing.Unlock()
	if t.object.run != run {
		w, err := openWAL(ctx, r)
		if err != nil {
			return err
		}
		end, err := w.last(ctx, run, time.Time{})
		if err != nil {
			return err
		}
		t.set(walObject{run: run}, nil, end.Index)
	}
	for len(chunks) > 0 && chunks[0].index() < t.next {
		chunks = chunks[1:]
	}
	for len(chunks) > 0 {
		n, err := r.writeChunks(ctx, chunks, how)
		if err != nil {
			t.set(walObject{}, nil, 0) // the next write begins a new object
			return fmt.Errorf("store the WAL: %w", err)
		}
		chunks = chunks[n:]
	}
	return nil
}

// writeChunks writes as many chunks as fit into one object, and returns their number.
func (r *Repository) writeChunks(ctx context.Context, chunks []chunk, how durability) (n int, err error) {
	if err := r.fits(packSize); err != nil {
		return 0, err
	}
	t, first := &r.tail, chunks[0]
	o, has := t.object, t.chunks
	follows := len(has) > 0 && first.index() == t.next
	if !follows || o.size >= walObjectSize || first.time().Sub(has[0].time()) > walObjectAge {
		if len(has) > 0 {
			_ = r.writeAt(o, nil, durably) // a replay finds what is missing
		}
		o, has = objectFor(o.run, first), nil
	}
	var data []byte
	for ; n < len(chunks) && o.size+int64(len(data)) < walObjectSize; n++ {
		data = r.sealer.appendChunks(data, chunks[n:n+1], r.walName(o))
	}
	if has == nil {
		err = r.backend.put(ctx, r.walName(o), data)
	} else {
		err = r.writeAt(o, data, how)
	}
	if err != nil {
		return 0, err
	}
	o.size += int64(len(data))
	t.stored.Add(int64(len(data)))
	t.set(o, append(has, chunks[:n]...), chunks[n-1].index()+1)
	return n, nil
}

// writeAt writes at the end of an object on a node's disk.
func (r *Repository) writeAt(o walObject, data []byte, how durability) error {
	f, err := os.OpenFile(filepath.Join(r.dir, r.walName(o)), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(data, o.size); err == nil && how == durably {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// WALBatch is consecutive chunks of a run on their way to another repository. It has at least one.
type WALBatch struct {
	run    string
	chunks []chunk
}

// End returns the point after the batch.
func (b WALBatch) End() WALPoint { return b.chunks[len(b.chunks)-1].end() }

// WALFrom returns the chunks of a run from an index on, as many as fit into one object. The error wraps ErrNotFound if
// the repository lacks the first.
func (r *Repository) WALFrom(ctx context.Context, run string, index int64) (WALBatch, error) {
	t, b := &r.tail, WALBatch{run: run}
	t.mu.Lock()
	if o := t.object; o.run == run && index >= o.first && index-o.first < int64(len(t.chunks)) {
		b.chunks = slices.Clip(t.chunks[index-o.first:])
	}
	t.mu.Unlock()
	if b.chunks != nil {
		return b, nil
	}
	w, err := openWAL(ctx, r)
	if err != nil {
		return b, err
	}
	for size := 0; size < walObjectSize; {
		more, err := w.from(ctx, run, index+int64(len(b.chunks)))
		if err != nil {
			return b, err
		} else if len(more) == 0 {
			break
		}
		for ; len(more) > 0 && size < walObjectSize; more = more[1:] {
			b.chunks, size = append(b.chunks, more[0]), size+len(more[0])
		}
	}
	if len(b.chunks) == 0 {
		return b, fmt.Errorf("chunk %d of the WAL: %w", index, ErrNotFound)
	}
	return b, nil
}

// PushWAL stores a batch durably, in a keeper's repository or, with one request, off-site. A batch may be repeated with
// further chunks.
func (r *Repository) PushWAL(ctx context.Context, b WALBatch) error {
	if !r.isOffSite() {
		return r.storeWAL(ctx, b.run, b.chunks, durably)
	}
	name := r.walName(objectFor(b.run, b.chunks[0]))
	return r.backend.put(ctx, name, r.sealer.appendChunks(nil, b.chunks, name))
}

// openObject returns the object to which a node appends. Ask before the WAL is listed, so that an object which begins
// meanwhile is a later one.
func (r *Repository) openObject() walObject {
	r.tail.mu.Lock()
	defer r.tail.mu.Unlock()
	return r.tail.object
}

// pruneWAL removes the WAL before the needed chunks. all lists the snapshots from before the retention was applied.
func (r *Repository) pruneWAL(
	ctx context.Context, m walMap, needed map[string]int64, open walObject, all []Header, now time.Time,
) error {
	if from, ok := needed[open.run]; !ok || open.first < from {
		needed[open.run] = open.first // the next snapshot begins there, or later
	}
	var stored int64
	for run, objects := range m.objects {
		from, isNeeded := needed[run]
		unknown := !slices.ContainsFunc(all, func(h Header) bool { return h.Run() == run })
		if unknown && !isNeeded && now.Sub(time.Unix(0, objects[len(objects)-1].nanos)) < 2*walObjectAge {
			from, isNeeded = 0, true // the run, or its first snapshot, may have arrived after the listings
		}
		for i, o := range objects {
			if isNeeded && i >= firstWith(objects, from) {
				stored += o.size
			} else if err := r.backend.remove(ctx, r.walName(o)); err != nil {
				return err
			}
		}
	}
	r.tail.stored.Store(stored)
	return nil
}

// firstWith returns the position of the first object that has a chunk from an index on.
func firstWith(objects []walObject, index int64) int {
	after, _ := slices.BinarySearchFunc(objects, index+1, func(o walObject, index int64) int {
		return int(min(max(o.first-index, -1), 1))
	})
	return max(after-1, 0)
}
