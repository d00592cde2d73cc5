package tasklog

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/logs/logstore"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// followEvery is how often a search that follows looks for new containers.
const followEvery = 500 * time.Millisecond

// Search writes the answer to a query of any kind. With Query.Follow, it goes on until ctx ends.
func (c *Collector) Search(ctx context.Context, q logs.Query, w *logs.Writer) error {
	if q.Kind != logs.Tasks {
		return c.cfg.Store.Search(ctx, q, w)
	}
	if !q.HasContext() {
		return c.searchTasks(ctx, q, w.WriteExisting, w.Write)
	}
	grep := logs.NewGrep(q)
	return c.searchTasks(ctx, q.Unfiltered(),
		func(existing logs.Reader) error { return w.WriteExisting(grep.Filter(existing)) },
		func(l logs.Line) error { return grep.Pass(l, w.Write) })
}

// writeFunc takes a new line. It is called concurrently.
type writeFunc func(logs.Line) error

// searchTasks answers a query about tasks, without context.
func (c *Collector) searchTasks(
	ctx context.Context, q logs.Query, writeExisting func(logs.Reader) error, writeNew writeFunc,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &search{Collector: c, query: q, cursors: map[string]*cursor{}, warned: map[string]bool{}}
	// List the containers before taking the view. A container that is being removed is then either in the list, or all
	// of its lines are in the view.
	containers, listErr := s.selected(ctx)
	s.view = c.cfg.Store.View(q)
	parts := s.view.Parts(ctx)
	if listErr != nil {
		warning := logs.Warn("the container engine does not answer, so the latest lines may be missing")
		parts = append(parts, logs.Part{Lines: logs.Slice(warning)})
	}
	for _, t := range containers {
		cur := s.cursorOf(t)
		start := cur.position.Time
		if start.IsZero() {
			start = t.created
		}
		cur.finished = t.ended && t.copied.Load() == int64(cur.position.Lines)
		if !cur.finished && (q.Until.IsZero() || !start.After(q.Until)) {
			u := &unkept{search: s, log: t, cursor: cur}
			defer u.close()
			next := func() (logs.Line, error) { return u.next(ctx) }
			parts = append(parts, logs.Part{Start: start, Lines: logs.ReaderFunc(next)})
		}
	}
	if err := writeExisting(logs.Last(logs.Merge(parts), q.Tail)); err != nil || !q.Follow {
		return err
	}
	return s.follow(ctx, writeNew)
}

// search is one call of Search.
type search struct {
	*Collector
	query   logs.Query
	view    *logstore.View
	cursors map[string]*cursor // by container
	warned  map[string]bool    // by text
}

// cursor is how far a search has read a container's log. While busy is set, it belongs to the goroutine that follows.
type cursor struct {
	position logs.Position
	finished bool
	busy     atomic.Bool
}

func (s *search) selected(ctx context.Context) ([]listed, error) {
	all, err := s.list(ctx)
	return slices.DeleteFunc(all, func(t listed) bool { return !s.query.Selects(&t.Source) }), err
}

func (s *search) cursorOf(t listed) *cursor {
	if s.cursors[t.id] == nil {
		s.cursors[t.id] = &cursor{position: s.view.Position(t.id)}
	}
	return s.cursors[t.id]
}

// unkept reads the matching lines of a container that were not yet copied to the store when the search took its view.
// They come from the engine.
type unkept struct {
	search *search
	log    listed
	cursor *cursor

	matcher *logs.Matcher
	engine  *reader
	// instead replaces engine once that has nothing more to return. It may hold a warning, or lines from the store.
	instead logs.Reader
}

func (u *unkept) next(ctx context.Context) (logs.Line, error) {
	if u.engine == nil && u.instead == nil {
		u.begin(ctx)
	}
	for u.instead == nil {
		l, err := u.engine.Next()
		u.cursor.position = u.engine.position
		switch {
		case err != nil:
			u.end(err)
		case u.matcher.Matches(l):
			return l, nil
		case !u.search.query.Until.IsZero() && l.Time.After(u.search.query.Until):
			u.end(io.EOF)
		}
	}
	return u.instead.Next()
}

func (u *unkept) begin(ctx context.Context) {
	q := u.search.query
	req := request{from: u.cursor.position, since: q.Since}
	if q.Tail != nil && q.Grep == "" && q.Until.IsZero() {
		req.last = min(max(*q.Tail, 1), maxTail)
	}
	var err error
	u.matcher = logs.NewMatcher(q)
	u.engine, err = u.search.read(ctx, u.log, req)
	if cerrdefs.IsNotFound(err) { // it has been copied and removed since the list
		u.instead, u.cursor.finished = logs.Merge(u.search.view.Later(u.log.id).Parts(ctx)), true
	} else if err != nil {
		u.end(err)
	}
}

// end stops reading from the engine, and queues a warning unless err is io.EOF. The warning omits the engine's error
// text, which users with the viewer role must not see.
func (u *unkept) end(err error) {
	u.close()
	u.instead = logs.Slice()
	service := u.log.Source.Service
	warning := "the latest lines of " + service + " cannot be read from the container engine"
	switch {
	case err == io.EOF:
		u.cursor.finished = u.log.ended
		return
	case errors.Is(err, errUnreadable):
		u.cursor.finished = true
		warning = "the log driver of " + service + " keeps nothing that can be read here"
	}
	if !u.search.warned[warning] {
		u.search.warned[warning] = true
		u.instead = logs.Slice(logs.Warn(warning))
	}
}

func (u *unkept) close() {
	if u.engine != nil {
		u.engine.close()
	}
	u.engine = nil
}

// follow writes new lines until ctx ends. A log that breaks off is read again at the next look.
func (s *search) follow(ctx context.Context, write writeFunc) error {
	g, ctx := errgroup.WithContext(ctx)
	for {
		containers, err := s.selected(ctx)
		for _, t := range containers {
			cur := s.cursorOf(t)
			if cur.busy.Load() || cur.finished {
				continue
			}
			cur.busy.Store(true)
			g.Go(func() error { return s.followLog(ctx, t, cur, write) })
		}
		if err == nil {
			s.forgetAllBut(containers)
		}
		if ctxtime.Sleep(ctx, followEvery) != nil {
			return g.Wait()
		}
	}
}

func (s *search) forgetAllBut(containers []listed) {
	kept := make(map[string]*cursor, len(containers))
	for _, t := range containers {
		kept[t.id] = s.cursors[t.id]
	}
	s.cursors = kept
}

// followLog writes a container's new lines until it ends. The errors are those of write.
func (s *search) followLog(ctx context.Context, t listed, cur *cursor, write writeFunc) error {
	defer cur.busy.Store(false)
	began := time.Now()
	r, err := s.read(ctx, t, request{from: cur.position, follow: !t.ended})
	if err != nil {
		cur.finished = errors.Is(err, errUnreadable)
		return nil
	}
	defer r.close()
	for matcher := logs.NewMatcher(s.query); ; {
		l, err := r.Next()
		if err != nil {
			cur.position, cur.finished = r.position, t.ended && err == io.EOF
			if t.format.Load().podman { // it reads its whole file each time
				_ = ctxtime.Sleep(ctx, time.Since(began))
			}
			return nil
		}
		if !matcher.Matches(l) {
			continue
		}
		if err := write(l); err != nil {
			return err
		}
	}
}
