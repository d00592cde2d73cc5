package logsearch

import (
	"context"
	"maps"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/internal/control"
	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/logs"
)

const (
	// overlap is by how much a node's new lines may be out of order. A stream that has broken is read again from that
	// long before its last line.
	overlap = 30 * time.Second
	// patience is how long a node may be away without a warning: it may be restarting or changing its program.
	patience = 10 * time.Second
)

// follower passes on new lines as they arrive, until there can be no more.
type follower struct {
	*Search
	out     *logs.Writer
	answers map[string]*answer
	began   time.Time
}

func (f *follower) run(ctx context.Context) error {
	g, following := errgroup.WithContext(ctx)
	following, stop := context.WithCancel(following)
	defer stop()
	started := map[string]bool{}
	for goesOn := control.LogsGoOn(f.Query); goesOn(f.View()) && !f.timeIsOver(); {
		for _, n := range f.View().Nodes() {
			if started[n.ID] || isDown(n) || !keepsLogs(n) {
				continue
			}
			if f.answers[n.ID] == nil {
				f.answers[n.ID] = &answer{node: n, since: f.began}
			}
			started[n.ID] = true
			a := f.answers[n.ID]
			g.Go(func() error { return f.followNode(following, a) })
		}
		if ctxtime.Sleep(following, lookEvery) != nil {
			break
		}
	}
	stop()
	if err := g.Wait(); err != nil || ctx.Err() != nil {
		return err
	}
	last := f.Query
	last.Follow = false
	for _, a := range f.answers { // the last lines may have been on their way
		a.close()
		err := f.catchUp(ctx, a, last)
		a.close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) timeIsOver() bool {
	return !f.Query.Until.IsZero() && time.Now().After(f.Query.Until)
}

// followNode passes on a node's lines until ctx ends, and reconnects after a break. It fails only if writing to the
// client does.
func (f *follower) followNode(ctx context.Context, a *answer) error {
	defer a.close()
	warned, worked := a.failed, time.Now()
	for {
		if a.lines != nil {
			unblock := context.AfterFunc(ctx, a.stop)
			err := f.pass(a, func(logs.Line) bool { return false })
			unblock()
			a.close()
			if err != nil {
				return err
			}
			warned, worked = false, time.Now()
		}
		if ctxtime.Sleep(ctx, lookEvery) != nil {
			return nil
		}
		if err := f.catchUp(ctx, a, f.Query); err != nil {
			return err
		}
		if a.lines == nil && !warned && time.Since(worked) > patience {
			warned = true
			warning := logs.Warn(a.node.Name() + " does not answer: its lines will follow when it is back")
			if err := f.out.Write(warning); err != nil {
				return err
			}
		}
	}
}

// catchUp asks a node again, and passes on the existing lines that the client has not received yet.
func (f *follower) catchUp(ctx context.Context, a *answer, q logs.Query) error {
	if isDown(f.View().Node(a.node.ID)) {
		return nil
	}
	q.Tail = nil
	if a.since.After(q.Since) {
		q.Since = a.since
	}
	skippers := map[logs.Source]func(logs.Line) bool{}
	for source, position := range a.sent {
		skippers[source] = position.Skipper()
	}
	f.open(ctx, a, q)
	return f.pass(a, func(l logs.Line) bool {
		if l.Stream == logs.Warning { // the first answer had it
			return true
		}
		skip := skippers[*l.Source]
		return skip != nil && skip(l)
	})
}

// pass writes a node's lines up to the end of the existing ones, or of the stream.
func (f *follower) pass(a *answer, skip func(logs.Line) bool) error {
	for {
		l, err := a.next()
		if err != nil {
			return nil
		}
		if skip(l) {
			continue
		}
		a.note(l)
		if err := f.out.Write(l); err != nil {
			return err
		}
	}
}

// note records that a line has been passed on.
func (a *answer) note(l logs.Line) {
	if l.Stream == logs.Warning || l.Time.Before(a.since) {
		return
	}
	if earliest := l.Time.Add(-overlap); earliest.Sub(a.since) > overlap {
		a.since = earliest
		maps.DeleteFunc(a.sent, func(_ logs.Source, p *logs.Position) bool { return p.Time.Before(earliest) })
	}
	if a.sent == nil {
		a.sent = map[logs.Source]*logs.Position{}
	}
	if a.sent[*l.Source] == nil {
		a.sent[*l.Source] = new(logs.Position)
	}
	a.sent[*l.Source].Advance(&l)
}
