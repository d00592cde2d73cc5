package sched

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// After a refusal, batches become smaller, down to minOps, so that an object which changes often blocks fewer
	// others.
	minOps = 8
	// inFlight is how many batches of a pass are proposed concurrently. They change different objects.
	inFlight = 8
	// A refused pass is repeated when the commit that conflicted with it arrives, or after this time, which doubles
	// each time.
	refusedFirst = 20 * time.Millisecond
	refusedLast  = time.Second
	// After this number of refusals in a row, the log has a warning.
	oddRefusals = 8
	// longestWait limits a timer, which does not notice when the clock is set forward or the machine is suspended.
	longestWait = 30 * time.Second
)

// loop makes the leader's decisions in a term. It is used by a single goroutine.
type loop struct {
	proposer Proposer
	clock    Clock
	newID    func() string
	log      *slog.Logger
	met      *metrics
	parts    *parts

	refusals int       // passes in a row that were refused
	lastPass time.Time // as the clock gave it
}

func newLoop(cfg Config, met *metrics, v state.View) *loop {
	return &loop{
		lastPass: cfg.Clock.Now(),
		proposer: cfg.Proposer,
		clock:    cfg.Clock,
		newID:    cfg.NewID,
		log:      cfg.Logger,
		met:      met,
		parts:    newParts(newBoard(v, now(cfg.Clock)), cfg),
	}
}

// now returns the time as the store will keep it.
func now(c Clock) time.Time { return c.Now().UTC().Round(0) }

// run makes passes whenever something has changed or is due.
func (m *loop) run(ctx context.Context, in *commitQueue) error {
	for {
		m.parts.board.news = true
		for m.parts.board.news {
			m.parts.board.news = false
			if err := m.pass(ctx, in); err != nil {
				return err
			}
		}
		fired, stop := m.timer()
		select {
		case <-in.ready:
			m.parts.board.take(in.take())
		case <-fired:
		case <-ctx.Done():
			stop()
			return context.Cause(ctx)
		}
		stop()
	}
}

// timer returns a timer for the next thing that is due.
func (m *loop) timer() (<-chan time.Time, func()) {
	at, ok := m.parts.nextWake()
	d := at.Sub(now(m.clock))
	if m.refusals > 0 {
		backoff := ctxtime.Backoff{First: refusedFirst, Max: refusedLast}
		if b := backoff.Pause(m.refusals - 1); !ok || b < d {
			d, ok = b, true
		}
	}
	if !ok {
		return nil, func() {}
	}
	return m.clock.Timer(min(max(d, 0), longestWait))
}

// pass makes a pass, and commits the result.
func (m *loop) pass(ctx context.Context, in *commitQueue) error {
	start := time.Now()
	b := m.parts.board
	before := m.lastPass
	m.lastPass = m.clock.Now()
	if by := wentBack(before, m.lastPass); by > leastJump {
		return clockJump{by}
	}
	if err := m.decideSets(ctx, in); err != nil {
		return err
	}
	if err := m.recordSetAside(ctx, in); err != nil {
		return err
	}
	early, late := m.parts.decide(now(m.clock), max(minOps, maxOps>>m.refusals))
	m.met.pass.Observe(time.Since(start).Seconds())
	m.met.pending.Set(float64(len(b.toAllocate.tasks) + len(b.toPlace.tasks)))
	if len(early)+len(late) == 0 {
		m.refusals = 0
		return nil
	}
	last, ok, err := m.propose(ctx, early)
	if err != nil {
		return err
	}
	if ok {
		var end uint64
		end, ok, err = m.propose(ctx, late)
		last = max(last, end)
	} else {
		m.revert(late)
	}
	if err != nil {
		return err
	}
	m.refusals++
	if ok {
		m.refusals = 0
	}
	return m.awaitCommits(ctx, last, in)
}

// decideSets commits what is due for the volume sets. It runs between passes, so no task is being assigned while a set
// relies on there being none.
func (m *loop) decideSets(ctx context.Context, in *commitQueue) error {
	sets, at := &m.parts.board.sets, now(m.clock)
	if !sets.changed && (sets.plan.Wake.IsZero() || sets.plan.Wake.After(at)) {
		return nil
	}
	planner := VolumePlanner(m.parts.board.view, at)
	planner.NewID = m.newID
	sets.plan = planner.Plan()
	sets.changed = false
	var last uint64
	for _, ops := range sets.plan.Batches {
		index, err := m.proposer.Propose(ctx, state.Batch{Ops: ops, Time: at})
		if refusal(err) {
			continue // the commit that was in the way causes the next plan
		}
		if err != nil {
			return fmt.Errorf("propose a volume set: %w", err)
		}
		last = index
		m.logChange(ops[len(ops)-1])
	}
	return m.awaitCommits(ctx, last, in)
}

// logChange logs the outcome of a move, failover or restore, if op ends the change that is under way in the board's
// view.
func (m *loop) logChange(op state.Op) {
	s, old := op.Object.(*state.VolumeSet), m.parts.board.view.VolumeSet(op.Object.Key())
	wasChanging := old != nil && old.Change != nil
	if !wasChanging || s.Last == nil || s.Last.ID != old.Change.ID {
		return
	}
	if c := s.Last; c.Err != "" {
		m.log.Warn(string(c.Kind)+" of volumes has failed", "volumes", s.Volumes, "node", c.To, "err", c.Err)
	} else {
		m.log.Info(string(c.Kind)+" of volumes is done", "volumes", s.Volumes, "node", c.To, "epoch", s.Epoch)
	}
}

// propose applies batches, and reverts on the board what was refused. It returns the index of the last accepted
// changes, and whether all were accepted.
func (m *loop) propose(ctx context.Context, batches []batch) (last uint64, ok bool, err error) {
	index := make([]uint64, len(batches))
	refused := make([]batch, len(batches))
	errs := make([]error, len(batches))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(inFlight)
	for i, b := range batches {
		g.Go(func() error {
			index[i], refused[i], errs[i] = m.proposeInParts(gctx, b)
			if errs[i] != nil && !refusal(errs[i]) {
				return fmt.Errorf("propose %d changes: %w", len(b.Ops), errs[i])
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return 0, false, err
	}
	ok = true
	for i, b := range batches {
		m.met.changes.Add(float64(len(b.Ops)))
		last = max(last, index[i])
		if errs[i] == nil {
			continue
		}
		level := slog.LevelDebug
		if m.refusals >= oddRefusals {
			level = slog.LevelWarn
		}
		m.log.Log(ctx, level, "store refused a batch", "attempt", m.refusals+1, "err", errs[i])
		m.met.refused.Inc()
		m.revert(refused[i : i+1])
		if errors.Is(errs[i], state.ErrTooLarge) {
			m.setAside(refused[i].head(1))
		}
		ok = false
	}
	return last, ok, nil
}

func (m *loop) revert(batches []batch) {
	for _, b := range batches {
		m.parts.draft.revert(b)
	}
}

// awaitCommits waits until the board has applied the commits of the drafts.
func (m *loop) awaitCommits(ctx context.Context, last uint64, in *commitQueue) error {
	for m.parts.board.index < last {
		select {
		case <-in.ready:
			m.parts.board.take(in.take())
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// refusal reports whether the store refused the batch itself, as opposed to being unavailable.
func refusal(err error) bool {
	for _, e := range []error{state.ErrSequence, state.ErrTaken, state.ErrNotFound, state.ErrExists,
		state.ErrNameConflict, state.ErrTooLarge} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
