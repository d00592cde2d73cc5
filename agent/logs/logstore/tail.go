package logstore

import (
	"container/heap"
	"context"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
)

// maxTail limits the times that skipToTail holds. A longer tail is found by reading from the start.
const maxTail = 1 << 20

// skipToTail narrows the view to the time of its last n lines. It reads backwards, and only as far as it has to.
func (v *View) skipToTail(ctx context.Context, n int) {
	if n == 0 {
		v.spans = nil
	}
	if n == 0 || n > maxTail {
		return
	}
	latestFirst := slices.Clone(v.spans)
	slices.SortFunc(latestFirst, func(a, b span) int { return b.last.Compare(a.last) })
	last := &lastTimes{limit: n}
	unwanted := map[*segment]bool{}
	for _, sp := range latestFirst {
		if !last.wants(sp.last.UnixNano()) || ctx.Err() != nil {
			break
		}
		unwanted[sp.segment] = v.newScanner(ctx, sp).collect(last)
	}
	if len(last.times) == n {
		v.query.Since = time.Unix(0, last.times[0])
	}
	v.spans = slices.DeleteFunc(v.spans, func(sp span) bool {
		return unwanted[sp.segment] || !v.query.Overlaps(sp.first, sp.last)
	})
}

// collect adds the times of the span's last matching lines to last. It returns true if the span is known to have no
// matching line.
func (s *scanner) collect(last *lastTimes) (none bool) {
	s.begin()
	defer s.release()
	none = true
	for _, fr := range slices.Backward(s.frames) {
		if !last.wants(fr.last) {
			return false
		}
		s.load(fr)
		for l, ok := s.nextInFrame(); ok; l, ok = s.nextInFrame() {
			none = false
			if l.Stream != logs.Gap {
				last.add(l.Time.UnixNano())
			}
		}
	}
	return none && !s.damaged
}

// lastTimes keeps the latest times in a heap, with the earliest of them first.
type lastTimes struct {
	limit int
	times []int64
}

func (t *lastTimes) wants(at int64) bool { return len(t.times) < t.limit || at > t.times[0] }

func (t *lastTimes) add(at int64) {
	switch {
	case len(t.times) < t.limit:
		heap.Push(t, at)
	case at > t.times[0]:
		t.times[0] = at
		heap.Fix(t, 0)
	}
}

func (t *lastTimes) Len() int           { return len(t.times) }
func (t *lastTimes) Less(i, j int) bool { return t.times[i] < t.times[j] }
func (t *lastTimes) Swap(i, j int)      { t.times[i], t.times[j] = t.times[j], t.times[i] }
func (t *lastTimes) Push(x any)         { t.times = append(t.times, x.(int64)) }

func (t *lastTimes) Pop() any {
	last := t.times[len(t.times)-1]
	t.times = t.times[:len(t.times)-1]
	return last
}
