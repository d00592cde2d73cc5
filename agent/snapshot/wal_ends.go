package snapshot

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// The name of a WAL object says where it begins. Only its last chunk says where it ends, and so whether the next object
// continues it.

// walPiece is an object with the point after its last chunk. That is zero if no chunk can be read.
type walPiece struct {
	walObject
	end WALPoint
}

// tailReaders is how many ends are read at once. A bucket has an object for each minute, and the reads are small.
const tailReaders = 32

// walPieces lists the WAL. It reads the end of each object that it has not seen at that size before.
func (r *Repository) walPieces(ctx context.Context) ([]walPiece, error) {
	objects, err := r.listWAL(ctx)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	known := r.walEnds // never changed, only replaced
	r.mu.Unlock()
	pieces, err := readEnds(ctx, objects, tailReaders, func(ctx context.Context, o walObject) (WALPoint, error) {
		if end := known[o]; end.Index > 0 {
			return end, nil
		}
		return r.readEnd(ctx, o)
	})
	if err != nil {
		return nil, err
	}
	ends := map[walObject]WALPoint{}
	for _, p := range pieces {
		ends[p.walObject] = p.end
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.walEnds = ends
	return pieces, nil
}

func readEnds(
	ctx context.Context, objects []walObject, readers int, end func(context.Context, walObject) (WALPoint, error),
) ([]walPiece, error) {
	pieces := make([]walPiece, len(objects))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readers)
	for i, o := range objects {
		pieces[i].walObject = o
		group.Go(func() (err error) {
			pieces[i].end, err = end(ctx, o)
			return err
		})
	}
	return pieces, group.Wait()
}

// readEnd returns the point after an object's last chunk. It reads all of the object only if its end is torn.
func (r *Repository) readEnd(ctx context.Context, o walObject) (WALPoint, error) {
	for _, length := range []int64{16 << 10, chunkSize + 16<<10} {
		if length >= o.size {
			break
		}
		tail, err := r.backend.get(ctx, r.walName(o), o.size-length, length)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) {
			break
		} else if err != nil {
			return WALPoint{}, fmt.Errorf("read the WAL: %w", err)
		}
		for ; len(tail) > 4; tail = tail[1:] {
			if int64(binary.BigEndian.Uint32(tail)) != int64(len(tail)-4) {
				continue
			}
			if last := r.sealer.openChunks(tail, r.walName(o)); len(last) > 0 && last[0].index() >= o.first {
				return last[0].end(), nil
			}
		}
	}
	return r.validEnd(ctx, o)
}

// validEnd reads all of an object, and returns the point after the chunks that a replay can use.
func (r *Repository) validEnd(ctx context.Context, o walObject) (WALPoint, error) {
	chunks, err := (&WAL{src: r}).read(ctx, o)
	if len(chunks) == 0 {
		return WALPoint{}, err
	}
	return chunks[len(chunks)-1].end(), nil
}

// stretch is consecutive chunks of a run, from the index first on.
type stretch struct {
	first int64
	end   WALPoint
	// broken is set if the run has a later object.
	broken bool
}

// walMap says which chunks a place has, by run. Both lists are in the order of the WAL.
type walMap struct {
	objects   map[string][]walObject
	stretches map[string][]stretch
}

func mapWAL(ctx context.Context, src Source) (walMap, error) {
	pieces, err := src.walPieces(ctx)
	if err != nil {
		return walMap{}, fmt.Errorf("list the WAL: %w", err)
	}
	return newWALMap(pieces), nil
}

// newWALMap joins pieces as a replay does, which looks for a chunk only in the last object that begins at or before it.
func newWALMap(pieces []walPiece) walMap {
	slices.SortFunc(pieces, func(a, b walPiece) int { return cmp.Compare(a.first, b.first) })
	m := walMap{map[string][]walObject{}, map[string][]stretch{}}
	for _, p := range pieces {
		m.objects[p.run] = append(m.objects[p.run], p.walObject)
		list, hasChunks := m.stretches[p.run], p.end.Index > p.first
		if len(list) > 0 {
			last := &list[len(list)-1]
			if hasChunks && last.end.Index >= p.first {
				last.end, last.broken = p.end, false
				continue
			}
			last.broken = true
			if last.end.Index > p.first {
				last.end = WALPoint{p.first, time.Unix(0, p.nanos).UTC()}
			}
		}
		if hasChunks {
			m.stretches[p.run] = append(list, stretch{first: p.first, end: p.end})
		}
	}
	return m
}

// at returns the stretch that has a chunk.
func (m walMap) at(run string, index int64) (_ stretch, ok bool) {
	for _, s := range m.stretches[run] {
		if s.first <= index && index < s.end.Index {
			return s, true
		}
	}
	return stretch{}, false
}

// bytes returns the size of the objects of a run that have chunks from the index from until before the index to.
func (m walMap) bytes(run string, from, to int64) (size int64) {
	objects := m.objects[run]
	for _, o := range objects[firstWith(objects, from):] {
		if o.first < to {
			size += o.size
		}
	}
	return size
}
