package snapshot

import (
	"context"
	"math"
	"slices"
)

// fillObjects is how many objects one FillWAL copies at most.
const fillObjects = 8

// FillWAL gives dst some of the WAL that src has and that dst's snapshots need and lack, the newest runs first. If more
// is set, call it again. It leaves the chunks from live on to whoever follows that run; live may be nil. Off-site, it
// must not run at the same time as PushWAL.
func FillWAL(ctx context.Context, dst *Repository, src Source, keep Retention, live *WALStart) (more bool, _ error) {
	headers, err := dst.Snapshots(ctx)
	if err != nil || !hasRun(headers) || (!dst.isOffSite() && dst.Tight()) {
		return false, err
	}
	offered, err := mapWAL(ctx, src)
	if err != nil {
		return false, err
	}
	has, err := mapWAL(ctx, dst)
	if err != nil {
		return false, err
	}
	// With a margin to the space limit, so that the next Prune does not remove what has just arrived.
	room := walSpace(headers) / 8 * 7
	for run := range has.objects {
		room -= has.bytes(run, 0, math.MaxInt64)
	}
	kept, needed := keep.plan(headers, offered, false)
	from, copied := &WAL{src: src, runs: offered.objects}, 0
	for _, h := range kept {
		index, isNeeded := needed[h.Run()]
		if !isNeeded {
			continue
		}
		delete(needed, h.Run())
		end := int64(math.MaxInt64)
		if live != nil && live.Run == h.Run() {
			end = live.Index
		}
		for _, hole := range has.lacks(offered, h.Run(), index, end) {
			for next := hole[0]; next < hole[1]; copied++ {
				if room <= 0 || copied == fillObjects {
					return room > 0, nil
				}
				chunks, err := from.from(ctx, h.Run(), next)
				if err != nil {
					return false, err
				} else if len(chunks) == 0 { // damaged, or pruned meanwhile
					break
				}
				chunks = chunks[:min(int64(len(chunks)), hole[1]-next)]
				size, err := dst.insertWAL(ctx, h.Run(), chunks)
				if err != nil {
					return false, err
				}
				room -= size
				next += int64(len(chunks))
			}
		}
	}
	return false, nil
}

// lacks returns the ranges of a run's chunks between two indexes that other has and m has not.
func (m walMap) lacks(other walMap, run string, from, to int64) (holes [][2]int64) {
	for _, offer := range other.stretches[run] {
		next, end := max(from, offer.first), min(to, offer.end.Index)
		for _, own := range m.stretches[run] {
			if until := min(own.first, end); next < until {
				holes = append(holes, [2]int64{next, until})
			}
			next = max(next, own.end.Index)
		}
		if next < end {
			holes = append(holes, [2]int64{next, end})
		}
	}
	return holes
}

// insertWAL stores chunks that the repository lacks as an object of their own, and returns its size.
func (r *Repository) insertWAL(ctx context.Context, run string, chunks []chunk) (size int64, _ error) {
	t, o := &r.tail, objectFor(run, chunks[0])
	t.writing.Lock()
	defer t.writing.Unlock()
	if !r.isOffSite() { // they may have arrived meanwhile, and a new object would hide the rest of theirs
		w, err := openWAL(ctx, r)
		if err != nil {
			return 0, err
		}
		if arrived, err := w.from(ctx, run, o.first); err != nil || len(arrived) > 0 {
			return 0, err
		}
		isEnd := !slices.ContainsFunc(w.runs[run], func(later walObject) bool { return later.first > o.first })
		if isEnd && t.object.run == run {
			defer t.set(walObject{}, nil, 0) // the next write finds the new end of the run
		}
	}
	data := r.sealer.appendChunks(nil, chunks, r.walName(o))
	if err := r.backend.put(ctx, r.walName(o), data); err != nil {
		return 0, err
	}
	t.stored.Add(int64(len(data)))
	return int64(len(data)), nil
}
