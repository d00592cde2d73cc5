package snapshot

import (
	"context"
	"slices"
	"time"
)

// TimeTolerance is how much earlier than a wanted time the restored state may be. The WAL is much finer than that, so a
// longer time between two spans is a gap.
const TimeTolerance = time.Minute

// Span is a time of which a place can restore every second.
type Span struct {
	From time.Time `json:"From"`
	To   time.Time `json:"To"`
	// Run is the WAL that covers the span. Without one, the database was stopped, and its files did not change.
	Run string `json:"Run,omitempty"`
	// Broken is set if the span ends because a part of its WAL is missing or damaged: the place has later parts.
	Broken bool `json:"Broken,omitempty"`
}

// Spans returns what a place can restore of PostgreSQL, the oldest first. headers are its snapshots of one set, the
// newest first. Spans reads only the end of each WAL object, so it finds those that are missing or cut off. It makes no
// request unless a snapshot has a run.
func Spans(ctx context.Context, src Source, headers []Header) (_ []Span, err error) {
	var m walMap
	if hasRun(headers) {
		m, err = mapWAL(ctx, src)
	}
	return m.spans(headers), err
}

func hasRun(headers []Header) bool {
	return slices.ContainsFunc(headers, func(h Header) bool { return h.WAL != nil })
}

func (m walMap) spans(headers []Header) (spans []Span) {
	for i, h := range slices.Backward(headers) {
		s := Span{From: h.Time, Run: h.Run()}
		if h.WAL != nil {
			reach, _ := m.at(h.WAL.Run, h.WAL.Index)
			s.To, s.Broken = reach.end.Time, reach.broken
		} else if i > 0 && h.RestsUntil(&headers[i-1]) {
			s.To = headers[i-1].Time
		}
		if s.To.After(s.From) {
			spans = append(spans, s)
		}
	}
	return JoinSpans(spans)
}

// RestsUntil reports whether a snapshot has a stopped database, of which a later snapshot has the same files. It then
// shows every instant in between.
func (h *Header) RestsUntil(later *Header) bool {
	return h.Postgres != nil && h.WAL == nil && h.Epoch == later.Epoch && h.repeats(later)
}

// repeats is SameFiles for snapshots that are complete.
func (h *Header) repeats(other *Header) bool { return len(h.Root) > 0 && h.SameFiles(other) }

// JoinSpans sorts spans, which may be those of several places, and joins those of a run that overlap.
func JoinSpans(spans []Span) (joined []Span) {
	spans = slices.Clone(spans)
	slices.SortStableFunc(spans, func(a, b Span) int { return a.From.Compare(b.From) })
	for _, s := range spans {
		i := slices.IndexFunc(joined, func(o Span) bool { return o.Run == s.Run && !o.To.Before(s.From) })
		if i < 0 {
			joined = append(joined, s)
		} else if s.To.After(joined[i].To) {
			joined[i].To, joined[i].Broken = s.To, s.Broken
		}
	}
	return joined
}

// Gaps returns the times that the retention promises, but that lie in none of a place's spans, the oldest first. The
// promise lasts from the place's first snapshot with a run until its last span or snapshot with a run. What the place
// lacks after that makes it late instead.
func (r Retention) Gaps(headers []Header, spans []Span) (gaps []Span) {
	known := slices.Clone(spans)
	for _, h := range headers {
		if h.WAL != nil {
			known = append(known, Span{From: h.Time, To: h.Time})
		}
	}
	if !hasRun(headers) || r.Keep.promise() == 0 {
		return nil
	}
	slices.SortFunc(known, func(a, b Span) int { return a.From.Compare(b.From) })
	covered := r.Now.Add(-r.Keep.promise())
	if known[0].From.After(covered) {
		covered = known[0].From
	}
	for _, s := range known {
		if s.From.Sub(covered) > TimeTolerance {
			if last := len(gaps) - 1; last >= 0 && gaps[last].To.Equal(covered) { // only a snapshot lies in between
				gaps[last].To = s.From
			} else {
				gaps = append(gaps, Span{From: covered, To: s.From})
			}
		}
		if s.To.After(covered) {
			covered = s.To
		}
	}
	return gaps
}
