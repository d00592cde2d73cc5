package sched

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/sched/schedtest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// world is a swarm without machines: a store, a leader's loop that makes passes when the test calls it, and workers
// that carry out their tasks.
type world struct {
	t     testing.TB
	store *state.Store
	clock *schedtest.Clock
	loop  *loop
	ids   int

	ctx  context.Context
	in   *commitQueue
	stop func()

	// interfere, if set, runs before each batch of the leader, to cause a conflict.
	interfere func()

	mu   sync.Mutex
	prop *rafttest.Proposer
	last uint64 // the last accepted index
}

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func newWorld(t testing.TB) *world {
	w := &world{t: t, store: state.New(), clock: schedtest.NewClock(epoch)}
	w.prop = rafttest.NewProposer(w.store)
	w.apply(state.Op{Action: state.Create, Object: &state.Cluster{
		ID: "swarm", DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, SubnetSize: 24,
		Level: state.Level, MeshSubnet: netip.MustParsePrefix("100.127.0.0/16"),
	}})
	w.lead()
	return w
}

// lead starts a new term.
func (w *world) lead() {
	if w.stop != nil {
		w.stop()
	}
	leader, err := New(Config{Store: w.store, Proposer: w, Clock: w.clock, NewID: w.newID,
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	view, watch := w.store.ViewAndWatch()
	w.ctx, w.in = ctx, newCommitQueue()
	w.loop = newLoop(leader.cfg, leader.met, view)
	var reader sync.WaitGroup
	in := w.in
	reader.Go(func() { _ = in.fill(ctx, watch) })
	w.stop = func() { cancel(); watch.Close(); reader.Wait() }
}

func (w *world) close() { w.stop() }

func (w *world) newID() string {
	w.ids++
	return fmt.Sprintf("t%02d", w.ids)
}

// Propose implements Proposer for the loop.
func (w *world) Propose(ctx context.Context, b state.Batch) (uint64, error) {
	if len(b.Ops) > maxOps {
		return 0, fmt.Errorf("batch of %d changes", len(b.Ops))
	}
	if w.interfere != nil {
		w.interfere()
	}
	return w.propose(ctx, b)
}

func (w *world) propose(ctx context.Context, b state.Batch) (uint64, error) {
	index, err := w.prop.Propose(ctx, b)
	if err == nil {
		w.mu.Lock()
		w.last = max(w.last, index)
		w.mu.Unlock()
	}
	return index, err
}

func (w *world) seen() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last
}

// apply changes the store like another manager or the API.
func (w *world) apply(ops ...state.Op) {
	w.t.Helper()
	if err := w.try(ops...); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) try(ops ...state.Op) error {
	_, err := w.propose(context.Background(), state.Batch{Ops: ops, Time: w.clock.Now()})
	return err
}

// settle makes passes until there is nothing left to do now.
func (w *world) settle() {
	defer w.checkViewer()
	w.t.Helper()
	for range 1000 {
		if err := w.loop.awaitCommits(w.ctx, w.seen(), w.in); err != nil {
			w.t.Fatal(err)
		}
		before := w.seen()
		err := w.loop.pass(w.ctx, w.in)
		if jump, ok := errors.AsType[clockJump](err); ok { // like Run
			w.lead()
			w.loop.parts.board.jump = jump.by
			continue
		} else if err != nil {
			w.t.Fatal(err)
		}
		if w.seen() == before && w.loop.refusals == 0 {
			return
		}
	}
	w.t.Fatal("the leader does not come to rest")
}

// advance advances the clock from one time when something is due to the next.
func (w *world) advance(d time.Duration) {
	w.t.Helper()
	for end := w.clock.Now().Add(d); ; {
		at, ok := w.loop.parts.nextWake()
		if !ok || at.After(end) {
			w.clock.Advance(end.Sub(w.clock.Now()))
			w.settle()
			return
		}
		w.clock.Advance(max(at.Sub(w.clock.Now()), 0))
		w.settle()
	}
}

// report changes a task's status like its node. It returns false if the state would go back.
func (w *world) report(id string, s swarm.TaskState, message string) bool {
	w.t.Helper()
	t := w.store.View().Task(id)
	if t == nil || state.Terminal(t.Status.State) || state.Rank(t.Status.State) >= state.Rank(s) {
		return false
	}
	if s == swarm.TaskStateReady || s == swarm.TaskStateRunning {
		w.useVolumes(t)
	}
	c := t.Clone()
	c.Status = swarm.TaskStatus{Timestamp: w.clock.Now(), State: s, Message: message, PortStatus: t.Status.PortStatus}
	if strings.HasPrefix(message, "does not answer") { // as a worker reports a failed probe
		c.Reasons = reason.TableOf(reason.Public(message).As(reason.NotServing))
	}
	if s == swarm.TaskStateFailed || s == swarm.TaskStateRejected {
		c.Status.Message, c.Status.Err = string(s), message
	}
	if message == "ran once" {
		c.Reasons = reason.TableOf(reason.Public(message).As(reason.RanOnce))
	}
	if message == "queued" {
		c.Reasons = reason.TableOf(reason.Public(message).As(reason.Queued))
	}
	if message == "rebooted" {
		c.Status.Err = state.WhyRebooted
	}
	c.AppliedAt = w.clock.Now()
	if s == swarm.TaskStateRunning && c.RunningAt.IsZero() {
		c.RunningAt = w.clock.Now()
	}
	err := w.try(state.Op{Action: state.Update, Object: c, Expected: t.Modified})
	if errors.Is(err, state.ErrSequence) {
		return w.report(id, s, message)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return true
}

// work makes the nodes carry out their tasks, step by step, until nothing changes any more.
func (w *world) work() {
	w.t.Helper()
	for w.settle(); ; w.settle() {
		did := false
		for _, t := range w.store.View().Tasks() {
			n := w.store.View().Node(t.NodeID)
			if n == nil || down(n) || disconnected(n) ||
				state.Rank(t.Status.State) < state.Rank(swarm.TaskStateAssigned) || state.Terminal(t.Status.State) {
				continue
			}
			switch desired := state.Rank(t.DesiredState); {
			case desired >= state.Rank(swarm.TaskStateShutdown):
				did = w.report(t.ID, swarm.TaskStateShutdown, "shutdown") || did
			case desired == state.Rank(swarm.TaskStateReady):
				did = w.report(t.ID, swarm.TaskStateReady, "prepared") || did
			default:
				did = w.report(t.ID, swarm.TaskStateRunning, "started") || did
			}
		}
		if !did {
			return
		}
	}
}

// task returns the task that represents a slot.
func (w *world) task(service string, slot int) *state.Task {
	w.t.Helper()
	return w.taskAt(service, placeName(state.Place{Slot: slot}))
}

// taskAt returns the task that represents a place, which is a slot or a node.
func (w *world) taskAt(service, place string) *state.Task {
	w.t.Helper()
	v := w.store.View()
	s := v.ServiceByName(service)
	if s == nil {
		w.t.Fatalf("no service %s", service)
	}
	for _, t := range v.TasksByService(s.ID) {
		if live(t) && placeName(t.Place()) == place {
			return t
		}
	}
	w.t.Fatalf("nothing runs at %s of %s", place, service)
	return nil
}
