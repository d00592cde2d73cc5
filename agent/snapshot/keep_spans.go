package snapshot

import (
	"math"
	"slices"
	"time"
)

// Besides the snapshots that Keep counts, retention leaves those on which the promised spans rest.

const (
	// A replay starts at most about replayTime or replayBytes of stored WAL before its end. The latter is about 1 GiB
	// before compression.
	replayTime  = 12 * time.Hour
	replayBytes = 256 << 20
	// maxForSpans limits those snapshots, because a server that keeps crashing begins a run each time.
	maxForSpans = 200
)

// promise returns how far back every second can be restored: walAge, but no further than k reaches.
func (k Keep) promise() time.Duration {
	if k.Weekly > 0 || k.Monthly > 0 {
		return walAge
	}
	return min(walAge, time.Duration(max(k.Hourly, 24*k.Daily))*time.Hour)
}

// Bounds reports whether a span begins or ends with the snapshot at a position of a list, which has the newest first:
// the first snapshot of a run, or the first or last one of a stopped database. The end of a rest counts only once
// another snapshot has followed it, and no rest counts for a database whose WAL is not followed.
func Bounds(headers []Header, i int) bool {
	h, isOldest := &headers[i], i == len(headers)-1
	if h.WAL != nil {
		return isOldest || headers[i+1].Run() != h.Run()
	}
	if i == 0 {
		return false
	}
	rested := !isOldest && headers[i+1].RestsUntil(h)
	return rested != h.RestsUntil(&headers[i-1]) && hasRun(headers)
}

// forSpans returns the IDs of the snapshots that the spans since a time need. With the zero walMap it knows of no holes
// in the WAL, and of no sizes.
func (r Retention) forSpans(headers []Header, m walMap, since time.Time) map[string]bool {
	ids := map[string]bool{}
	if r.Keep.promise() == 0 || !hasRun(headers) {
		return ids
	}
	var needed []string
	var base *Header // the last needed snapshot with a run
	for i := len(headers) - 1; i >= 0; i-- {
		h, next := &headers[i], &headers[max(i-1, 0)]
		if r.isBefore(headers, max(i-1, 0), since) {
			continue
		}
		if h.WAL == nil {
			isFirstOfRest := h.RestsUntil(next) && h.Time.Before(since)
			if Bounds(headers, i) || isFirstOfRest {
				needed = append(needed, h.ID)
			}
		} else if base == nil || !m.standsIn(base, h, next) {
			needed, base = append(needed, h.ID), h
		}
	}
	for _, id := range needed[max(0, len(needed)-maxForSpans):] {
		ids[id] = true
	}
	return ids
}

// standsIn reports whether a short replay from base restores all that the later snapshot h does before the next.
func (m walMap) standsIn(base, h, next *Header) bool {
	run := h.Run()
	if base.Run() != run || next.Time.Sub(base.Time) > replayTime {
		return false
	}
	until := int64(math.MaxInt64)
	if next != h && next.Run() == run {
		until = next.WAL.Index
	}
	if m.bytes(run, base.WAL.Index, until) > replayBytes {
		return false
	}
	own, hasWAL := m.at(run, h.WAL.Index)
	return !hasWAL || own.first <= base.WAL.Index
}

// walSpace returns how much WAL a place keeps. headers has the newest first.
func walSpace(headers []Header) int64 {
	if len(headers) == 0 {
		return minWALSpace
	}
	return max(minWALSpace, 2*headers[0].Size)
}

// neededWAL returns, by run, the index of the first chunk that must be kept, and the snapshots whose WAL is too old or
// does not fit. WAL that another place still lacks has priority over older snapshots' WAL.
func (r Retention) neededWAL(m walMap, kept []Header, tight bool) (needed map[string]int64, without []Header) {
	needed = map[string]int64{}
	sizes := map[string]int64{}
	var total int64
	add := func(run string, index int64) (fits bool) {
		if from, ok := needed[run]; (ok && from <= index) || len(m.objects[run]) == 0 {
			return true
		}
		size := m.bytes(run, index, math.MaxInt64)
		if total+size-sizes[run] > walSpace(kept) {
			return false
		}
		total += size - sizes[run]
		needed[run], sizes[run] = index, size
		return true
	}
	if len(kept) > 0 && kept[0].WAL != nil {
		newest := kept[0].WAL // its WAL stays in any case
		total = m.bytes(newest.Run, newest.Index, math.MaxInt64)
		needed[newest.Run], sizes[newest.Run] = newest.Index, total
	}
	if tight {
		return needed, kept[min(1, len(kept)):]
	}
	for _, start := range r.Unsent {
		add(start.Run, start.Index)
	}
	oldest := r.walHorizon(kept, m, walAge)
	for i := 1; i < len(kept); i++ {
		isTooOld := r.isBefore(kept, i-1, oldest) // its WAL ends about where the next snapshot begins
		if h := kept[i].WAL; isTooOld || (h != nil && !add(h.Run, h.Index)) {
			return needed, kept[i:]
		}
	}
	return needed, nil
}

// plan returns the snapshots that stay, and neededWAL for them. A snapshot that only a span needs goes with its WAL.
func (r Retention) plan(headers []Header, m walMap, tight bool) (kept []Header, needed map[string]int64) {
	headers = slices.DeleteFunc(slices.Clone(headers), func(h Header) bool { return r.drops(headers, h) })
	counted := r.Keep.retained(headers, r.Now)
	forSpans := r.forSpans(headers, m, r.walHorizon(headers, m, r.Keep.promise()))
	for _, id := range r.Spared {
		counted[id] = true
	}
	kept = slices.DeleteFunc(headers, func(h Header) bool { return !counted[h.ID] && !forSpans[h.ID] })
	needed, without := r.neededWAL(m, kept, tight)
	withWAL := slices.Clone(kept[:len(kept)-len(without)])
	for _, h := range without {
		if counted[h.ID] {
			withWAL = append(withWAL, h)
		}
	}
	return withWAL, needed
}

// drops reports whether one of a place's snapshots goes in any case.
func (r Retention) drops(headers []Header, h Header) bool {
	return h.ID != headers[0].ID && slices.Contains(r.Dropped, h.ID)
}
