package leave

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// stopped notes what a node's tasks were told by the leader when they were stopped.
type stopped struct {
	assignments *dataplane.Assignments
	was         swarm.TaskState
}

func (*stopped) KeepOrder(time.Time) {}

func (s *stopped) Stop(context.Context) error {
	s.was = s.assignments.Get().Tasks["t1"].Task.DesiredState
	return nil
}

// A node that goes down has the leader order its tasks elsewhere before it stops them.
func TestDownTellsTheLeaderFirst(t *testing.T) {
	p := new(dataplane.Assignments)
	tell := func(desired swarm.TaskState) {
		t1 := state.AssignedTask{Task: state.Task{ID: "t1", DesiredState: desired}}
		p.Hold(state.Assignments{Tasks: map[string]state.AssignedTask{"t1": t1}})
	}
	tell(swarm.TaskStateRunning)
	worker := &stopped{assignments: p}
	var end error
	l := &Leaver{
		Assignments: p, Worker: worker, Ping: func(context.Context) error { return nil },
		Sets: new(heldSets), Cluster: func() *manager.Cluster { return nil },
		End:             func(cause error) { end = cause },
		AnnounceLeaving: func() { go tell(swarm.TaskStateShutdown) }, // as the leader does
	}
	if err := l.Down(t.Context(), Unhurried); err != nil || end != ErrDown || worker.was != swarm.TaskStateShutdown {
		t.Errorf("down: %v; the node's end: %v; the task was to be %q when it was stopped", err, end, worker.was)
	}
}

// stuck is a worker whose engine does not stop its tasks.
type stuck struct{}

func (stuck) KeepOrder(time.Time) {}

func (stuck) Stop(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// noVolumes has no volumes to unmount.
type noVolumes struct{}

func (noVolumes) UnmountAll(context.Context, bool) error { return nil }

// A node goes down, and leaves if forced, though its engine does not answer, and reports what it waits for.
func TestEndWithoutEngine(t *testing.T) {
	for name, do := range map[string]func(context.Context, *Leaver) error{
		"down": func(ctx context.Context, l *Leaver) error {
			err := l.Down(ctx, Unhurried)
			if !errors.Is(err, control.ErrStillRunning) {
				t.Errorf("down says %v", err)
			}
			return nil
		},
		"leave":         func(ctx context.Context, l *Leaver) error { return l.Leave(ctx, true) },
		"leave, unless": func(ctx context.Context, l *Leaver) error { return l.Leave(ctx, false) },
	} {
		t.Run(name, func(t *testing.T) {
			var end error
			log := slog.New(slog.DiscardHandler)
			l := &Leaver{
				Settings: config.Settings{Config: config.Config{Logger: log}}, Assignments: new(dataplane.Assignments),
				Worker: stuck{}, Volumes: noVolumes{}, Sets: new(heldSets), AnnounceLeaving: func() {},
				Disconnect: func() {},
				Cluster:    func() *manager.Cluster { return nil }, Connected: func() bool { return true },
				End: func(cause error) { end = cause },
			}
			said := false
			l.Ping = func(context.Context) error {
				waits := l.WaitsFor()
				said = said || strings.Contains(waits, "does not answer")
				return errors.New("connection refused")
			}
			var err error
			bubbletest.Test(t, func(t *testing.T) { err = do(t.Context(), l) })
			if name == "leave, unless" {
				if !errors.Is(err, errNoEngine) || end != nil {
					t.Errorf("without --force: %v; the node's end: %v", err, end)
				}
				return
			}
			if err != nil || end == nil || !said {
				t.Errorf("%v; the node's end: %v; it said what it waits for: %t", err, end, said)
			}
		})
	}
}

// heldSets is a node's volume sets and its worker. It notes the steps of the node's end.
type heldSets struct {
	arrives time.Time // of a volume that is moving
	unsent  error
	steps   []string
}

func (h *heldSets) Held() ([]state.VolumeSet, []string) {
	if time.Now().Before(h.arrives) {
		return nil, []string{"data"}
	}
	return nil, nil
}

func (h *heldSets) Stopping() {
	_, moving := h.Held()
	h.steps = append(h.steps, fmt.Sprint("announce", moving))
}

func (h *heldSets) KeepOrder(time.Time)         {}
func (h *heldSets) Stop(context.Context) error  { h.steps = append(h.steps, "stop"); return nil }
func (h *heldSets) Flush(context.Context) error { h.steps = append(h.steps, "flush"); return h.unsent }

func TestDownWithVolumes(t *testing.T) {
	for name, c := range map[string]struct {
		move     time.Duration
		noLeader bool
		unsent   error
		want     string
	}{
		"a move is waited for":     {move: 20 * time.Second, want: "announce[] stop flush"},
		"not beyond the limit":     {move: time.Hour, want: "announce[data] stop flush"},
		"not without a leader":     {move: 20 * time.Second, noLeader: true, want: "announce[data] stop flush"},
		"the final snapshot fails": {unsent: errors.New("node3 is down"), want: "announce[] stop flush"},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				h := &heldSets{arrives: time.Now().Add(c.move), unsent: c.unsent}
				var end error
				l := &Leaver{
					Settings:    config.Settings{Config: config.Config{Logger: slog.New(slog.DiscardHandler)}},
					Assignments: new(dataplane.Assignments), Worker: h, Sets: h, AnnounceLeaving: func() {},
					Cluster: func() *manager.Cluster { return nil }, Connected: func() bool { return !c.noLeader },
					Ping: func(context.Context) error { return nil },
					End:  func(cause error) { end = cause },
				}
				err := l.Down(t.Context(), Limits{moves: time.Minute})
				if got := strings.Join(h.steps, " "); got != c.want || end != ErrDown {
					t.Errorf("steps %q, want %q; the node's end: %v", got, c.want, end)
				}
				if !errors.Is(err, c.unsent) || errors.Is(err, control.ErrUnsent) != (c.unsent != nil) {
					t.Errorf("down says %v, want %v", err, c.unsent)
				}
			})
		})
	}
}
