package logsearch

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// patience is how long a node may be away without a warning: it may be restarting or changing its program.
const patience = 10 * time.Second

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
	goesOn := control.LogsGoOn(f.Query)
	for !f.timeIsOver() && !f.hasEnded(following, goesOn) {
		for _, n := range f.View().Nodes() {
			if started[n.ID] || isDown(n) {
				continue
			}
			if f.answers[n.ID] == nil {
				f.answers[n.ID] = newAnswer(n, f.Query, f.began)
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

// hasEnded reports whether there can be no more lines. A manager that has just restarted has only its last snapshot
// until a leader is elected, so tasks that it does not know may still be running.
func (f *follower) hasEnded(ctx context.Context, goesOn func(state.View) bool) bool {
	if goesOn(f.View()) {
		return false
	}
	if len(control.SearchedTasks(f.View(), f.Query)) > 0 {
		return true
	}
	return f.Confirm(ctx) == nil && !goesOn(f.View())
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
	q.Tail, q.Since = nil, a.sent.Since
	wasSent := a.sent.Skipper()
	f.open(ctx, a, q)
	return f.pass(a, func(l logs.Line) bool {
		return l.Stream == logs.Warning || wasSent(l) // the first answer had the warning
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
		a.sent.Note(l)
		if err := f.out.Write(l); err != nil {
			return err
		}
	}
}
