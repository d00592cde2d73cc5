package logstore

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
)

// View is the lines that a query wants, as they were at one moment. It is for one goroutine.
type View struct {
	store *Store
	query logs.Query
	// since is the query's original Since, because skipToTail overwrites that field.
	since time.Time
	spans []span
	// ends has how far each series had been written.
	ends     map[string]end
	appended <-chan struct{}
	// read counts the bytes that were read from files.
	read int64
}

type end struct {
	position logs.Position
	number   uint32
	size     int64
}

// View returns the lines that a query wants.
func (s *Store) View(q logs.Query) *View {
	s.load()
	return s.viewAfter(q, nil, "")
}

// viewAfter returns a view of the lines that were appended after the ends in before. Unless only is "", it covers just
// the series with that ID.
func (s *Store) viewAfter(q logs.Query, before map[string]end, only string) *View {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := &View{store: s, query: q, since: q.Since, ends: map[string]end{}, appended: s.appended}
	ids := []string{only}
	if only == "" {
		ids = slices.Sorted(maps.Keys(s.series))
	}
	for _, id := range ids {
		sr := s.series[id]
		if sr == nil || len(sr.segments) == 0 || !q.Selects(&sr.Source) {
			continue
		}
		last, seen := sr.lastSegment(), before[id]
		v.ends[id] = end{last.position(), last.Number, last.Size}
		for _, seg := range sr.segments {
			sp := span{seg, seg.start, seg.Size, time.Unix(0, seg.First), time.Unix(0, seg.Last)}
			if seg.Number == seen.number {
				sp.from = max(sp.from, seen.size)
			}
			if seg.Number >= seen.number && sp.from < sp.to && q.Overlaps(sp.first, sp.last) {
				v.spans = append(v.spans, sp)
			}
		}
	}
	return v
}

// Position returns the place after the last line that the view has of a series, whether the query wants it or not.
func (v *View) Position(id string) logs.Position { return v.ends[id].position }

// Parts returns the lines for logs.Merge. With Query.Tail, they are the last lines and perhaps a few more.
func (v *View) Parts(ctx context.Context) []logs.Part {
	if v.query.Tail != nil {
		v.skipToTail(ctx, *v.query.Tail)
	}
	parts := make([]logs.Part, len(v.spans))
	for i, sp := range v.spans {
		parts[i] = logs.Part{Start: sp.first, Lines: v.newScanner(ctx, sp)}
	}
	return parts
}

// Later returns a view of the lines that were appended after this one: to the series with an ID, or with "" to any.
// Query.Tail does not apply to it.
func (v *View) Later(id string) *View {
	q := v.query
	q.Tail, q.Since = nil, v.since
	return v.store.viewAfter(q, v.ends, id)
}

// Search writes the answer to a query. With Query.Follow, it then writes what is appended, until ctx ends.
func (s *Store) Search(ctx context.Context, q logs.Query, w *logs.Writer) error {
	v := s.View(q)
	err := w.WriteExisting(logs.Last(logs.Merge(v.Parts(ctx)), q.Tail))
	for err == nil && q.Follow {
		select {
		case <-ctx.Done():
			return nil
		case <-v.appended:
		}
		v = v.Later("")
		err = logs.Each(logs.Merge(v.Parts(ctx)), w.Write)
	}
	return err
}
