package sleep

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxProposals is how many stacks are changed at once, as when their jobs are all due at midnight.
	maxProposals = 32
	// retryPause follows a change that could not be stored.
	retryPause = time.Second
)

// Nodes has the nodes' reports. The dispatcher implements it.
type Nodes interface {
	Usage() Usage
	// UsageChanged gets a value when the Causes may have changed.
	UsageChanged() <-chan struct{}
}

// Keeper carries out the decisions, on the leader.
type Keeper struct {
	Store   *state.Store
	Propose state.Propose
	Nodes   Nodes
	Logger  *slog.Logger
}

// term is a Keeper's state during one Run.
type term struct {
	Keeper
	wake  chan struct{} // capacity 1: due has changed
	usage Usage         // of the last pass
	queue *queue

	mu sync.Mutex
	// due has when each stack is to be checked next. watched are those whose tasks matter.
	due     map[string]time.Time
	watched map[string]bool
}

// Run runs for one term. It does no work while nothing changes, no stack is about to sleep or waits for room, and no
// node lacks memory.
func (k Keeper) Run(ctx context.Context) error {
	k.Logger = cmp.Or(k.Logger, slog.New(slog.DiscardHandler)).With("component", "sleep")
	t := &term{Keeper: k, wake: make(chan struct{}, 1), due: map[string]time.Time{}, watched: map[string]bool{}}
	t.queue = newQueue(k.Logger)

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return k.Store.Follow(ctx, t.noteAll, t.noteCommits) })
	g.Go(func() error {
		for t.await(ctx) {
			t.pass(ctx)
		}
		return nil
	})
	return g.Wait()
}

func (t *term) noteAll(v state.View) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, s := range v.Services() {
		t.noteServiceLocked(s)
	}
}

func (t *term) noteCommits(commits []state.Commit) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, c := range commits {
		for _, change := range c.Changes {
			for _, object := range []state.Object{change.Old, change.New} {
				switch o := object.(type) {
				case *state.Service:
					t.noteServiceLocked(o)
				case *state.Task:
					t.noteTaskLocked(c.View, o)
				case *state.Deploy:
					t.noteLocked(o.Stack)
				}
			}
		}
	}
}

// noteServiceLocked begins to watch a service's stack if that may be necessary. The next pass finds out whether it is.
func (t *term) noteServiceLocked(s *state.Service) {
	stack := s.Spec.Labels[state.LabelStack]
	if s.AssignedSleep() != nil {
		t.watched[stack] = true
	}
	t.noteLocked(stack)
}

func (t *term) noteTaskLocked(v state.View, task *state.Task) {
	if len(t.watched) == 0 {
		return
	}
	if s := v.Service(task.ServiceID); s != nil {
		t.noteLocked(s.Spec.Labels[state.LabelStack])
	}
}

// noteLocked makes a stack due now, if it is watched.
func (t *term) noteLocked(stack string) {
	if t.watched[stack] {
		t.due[stack] = time.Time{}
		wakeup.Send(t.wake)
	}
}

// await waits until a pass may have work. It returns false when ctx ends.
func (t *term) await(ctx context.Context) bool {
	t.mu.Lock()
	times := slices.Collect(maps.Values(t.due))
	t.mu.Unlock()
	if !t.queue.next.IsZero() {
		times = append(times, t.queue.next)
	}

	var timer <-chan time.Time
	if len(times) > 0 {
		timer = time.After(time.Until(slices.MinFunc(times, time.Time.Compare)))
	}

	select {
	case <-ctx.Done():
	case <-timer:
	case <-t.wake:
	case <-t.Nodes.UsageChanged():
	}
	return ctx.Err() == nil
}

// pass decides about the stacks that are due, or whose usage has changed, and then about the room for those that wait.
func (t *term) pass(ctx context.Context) {
	if !t.watchesAny() {
		t.queue.next = time.Time{}
		return
	}

	usage, now := t.Nodes.Usage(), time.Now()
	names := t.takeDue(usage, now)

	view := t.Store.View() // after takeDue: what changes later is due again
	stacks := map[string]*stack{}
	decided := func(name string) *stack {
		if stacks[name] == nil {
			stacks[name] = newStack(view, usage, now, name)
			stacks[name].decide()
		}
		return stacks[name]
	}
	for _, name := range names {
		t.queue.note(decided(name))
	}
	t.queue.serve(view, usage, now, decided)

	var g errgroup.Group
	g.SetLimit(maxProposals)
	for _, st := range stacks {
		if len(st.ops) == 0 {
			t.plan(st)
			continue
		}
		g.Go(func() error {
			t.commit(ctx, st)
			t.plan(st)
			return nil
		})
	}
	_ = g.Wait()
}

func (t *term) watchesAny() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.watched) > 0 || len(t.due) > 0
}

// takeDue returns the names of the stacks for a pass.
func (t *term) takeDue(usage Usage, now time.Time) (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	view := t.Store.View()
	for _, causes := range []map[string]string{t.usage.Causes, usage.Causes} {
		for id := range causes {
			if usage.isSameFor(id, t.usage) {
				continue
			}
			if s := view.Service(id); s != nil {
				t.noteLocked(s.Spec.Labels[state.LabelStack])
			}
		}
	}
	t.usage = usage

	for name, at := range t.due {
		if !at.After(now) {
			names = append(names, name)
			delete(t.due, name)
		}
	}
	return names
}

// commit stores a decision. After a conflict, the other change makes the stack due again.
func (t *term) commit(ctx context.Context, st *stack) {
	_, err := t.Propose(ctx, state.Batch{Ops: st.ops, Time: st.now})
	switch s := st.ops[0].Object.(*state.Service); {
	case errors.Is(err, state.ErrSequence), ctx.Err() != nil:
	case err != nil:
		t.Logger.Warn("change the phase of a stack", "stack", st.name, "err", err)
		st.checkAt(time.Now().Add(retryPause))
	case s.Sleep.Phase == state.SleepAsleep:
		t.Logger.Info("stack falls asleep", "stack", st.name)
	case s.Sleep.Phase == state.SleepWaking && len(s.Sleep.Callers) == 0:
		t.Logger.Info("stack wakes up", "stack", st.name, "cause", s.Sleep.Cause)
	}
}

// plan records when a stack is due next, unless a change has already made it due.
func (t *term) plan(st *stack) {
	t.mu.Lock()
	defer t.mu.Unlock()

	switch _, isDue := t.due[st.name]; {
	case isDue:
	case !st.next.IsZero():
		t.due[st.name] = st.next
	case !st.isWatched():
		delete(t.watched, st.name)
	}
}
