package agent

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/config"
	"github.com/meshswarm/meshswarm/agent/internal/control"
	"github.com/meshswarm/meshswarm/agent/internal/dataplane"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/integration/bubbletest"
	"github.com/meshswarm/meshswarm/raft/state"
)

// stopped notes what a node's tasks were told by the leader when they were stopped.
type stopped struct {
	assignments *dataplane.Assignments
	was         swarm.TaskState
}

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
	l := &leaver{
		assignments: p, worker: worker, ping: func(context.Context) error { return nil }, silence: time.Minute,
		end:             func(cause error) { end = cause },
		announceLeaving: func() { go tell(swarm.TaskStateShutdown) }, // as the leader does
	}
	if err := l.Down(t.Context()); err != nil || end != errDown || worker.was != swarm.TaskStateShutdown {
		t.Errorf("down: %v; the node's end: %v; the task was to be %q when it was stopped", err, end, worker.was)
	}
}

// stuck is a worker whose engine does not stop its tasks.
type stuck struct{}

func (stuck) Stop(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// noVolumes has no volumes to unmount.
type noVolumes struct{}

func (noVolumes) UnmountAll(context.Context, bool) error { return nil }

// A node goes down, and leaves if forced, though its engine does not answer, and reports what it waits for.
func TestEndWithoutEngine(t *testing.T) {
	for name, do := range map[string]func(context.Context, *leaver) error{
		"down": func(ctx context.Context, l *leaver) error {
			err := l.Down(ctx)
			if !errors.Is(err, control.ErrStillRunning) {
				t.Errorf("down says %v", err)
			}
			return nil
		},
		"leave":         func(ctx context.Context, l *leaver) error { return l.Leave(ctx, true) },
		"leave, unless": func(ctx context.Context, l *leaver) error { return l.Leave(ctx, false) },
	} {
		t.Run(name, func(t *testing.T) {
			var end error
			log := slog.New(slog.DiscardHandler)
			l := &leaver{
				settings: config.Settings{Config: config.Config{Logger: log}}, assignments: new(dataplane.Assignments),
				worker: stuck{}, volumes: noVolumes{}, announceLeaving: func() {}, disconnect: func() {},
				cluster: func() *manager.Cluster { return nil }, connected: func() bool { return true },
				silence: 50 * time.Millisecond,
				end:     func(cause error) { end = cause },
			}
			said := false
			l.ping = func(context.Context) error {
				waits, _ := l.waitsFor.Load().(string)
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
