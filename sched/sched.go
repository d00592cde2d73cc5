package sched

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/state"
)

// Proposer changes the store. It returns when the batch has been applied here, with its index, or with an error of
// state.Store.Apply, or with an error that ends the term.
type Proposer interface {
	Propose(ctx context.Context, b state.Batch) (uint64, error)
}

// Config is what a Leader depends on.
type Config struct {
	Store    *state.Store
	Proposer Proposer
	Clock    Clock                 // nil = the machine's
	Logger   *slog.Logger          // nil = none
	Registry prometheus.Registerer // nil = none
	NewID    func() string         // nil = state.NewID
	// HasSession reports whether a node has a session with this manager. It must not block. When nil, all nodes have.
	HasSession func(nodeID string) bool
}

// Leader runs the leader's loops. Run can be called for one term after another, but not concurrently.
type Leader struct {
	cfg Config
	met *metrics
}

// New checks the dependencies.
func New(cfg Config) (*Leader, error) {
	if cfg.Store == nil || cfg.Proposer == nil {
		return nil, errors.New("sched: Config needs a Store and a Proposer")
	}
	if cfg.Clock == nil {
		cfg.Clock = wall{}
	}
	if cfg.NewID == nil {
		cfg.NewID = state.NewID
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Logger = cfg.Logger.With("component", "sched")
	met, err := newMetrics(cfg.Registry)
	if err != nil {
		return nil, fmt.Errorf("register metrics of sched: %w", err)
	}
	return &Leader{cfg: cfg, met: met}, nil
}

// Run runs for a term of leadership. It returns nil when ctx ends, and an error when the store can no longer be
// changed.
func (l *Leader) Run(ctx context.Context) error {
	var jump clockJump
	for {
		err := l.follow(ctx, jump.by)
		jump = clockJump{}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, state.ErrLagged), errors.As(err, &jump):
			l.cfg.Logger.Warn("read the store again", "err", err)
		default:
			return err
		}
	}
}

// follow works with one view of the store until its watch ends or the clock goes back. jump is board.jump.
func (l *Leader) follow(ctx context.Context, jump time.Duration) error {
	view, watch := l.cfg.Store.ViewAndWatch()
	defer watch.Close()
	g, ctx := errgroup.WithContext(ctx)
	in := newCommitQueue()
	g.Go(func() error { return in.fill(ctx, watch) })
	g.Go(func() error {
		m := newLoop(l.cfg, l.met, view)
		m.parts.board.jump = jump
		return m.run(ctx, in)
	})
	return g.Wait()
}
