package orphans

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/state"
)

// sharedEngine is an engine with containers of several nodes.
type sharedEngine struct {
	has   []executor.ForeignContainer
	ended chan string
}

func (e *sharedEngine) ForeignContainers(context.Context) ([]executor.ForeignContainer, error) {
	return slices.Clone(e.has), nil
}

func (e *sharedEngine) RemoveForeign(_ context.Context, o executor.ForeignContainer) error {
	e.has = slices.DeleteFunc(e.has, func(c executor.ForeignContainer) bool { return c.ID == o.ID })
	e.ended <- o.Name
	return nil
}

// writer is a running container of db.1 on a volume.
func writer(node string) executor.ForeignContainer {
	return executor.ForeignContainer{
		ID: node, Name: "db.1." + node, Node: node, Running: true, Service: "db", Slot: 1, Writes: []string{"data"},
	}
}

// TestOneWriter: a task begins to write only when no container writes in its place that another node has left in the
// engine. Only what a removed node has left is ended.
func TestOneWriter(t *testing.T) {
	nodes := map[string]state.AssignedNode{
		"self":      {ID: "self", Hostname: "here"},
		"neighbour": {ID: "neighbour", Hostname: "node2", Down: true},
		"silent":    {ID: "silent", Hostname: "here", Down: true},
		"twin":      {ID: "twin", Hostname: "here"},
	}
	other := func(change func(*executor.ForeignContainer)) executor.ForeignContainer {
		o := writer("silent")
		change(&o)
		return o
	}
	for name, c := range map[string]struct {
		has   executor.ForeignContainer
		age   time.Duration // of this node's process
		waits string        // a part of the reason, empty: the task may start
		ends  bool
	}{
		"removed":                  {has: writer("removed"), ends: true},
		"silent, of this machine":  {has: writer("silent"), waits: "node rm --force silent"},
		"silent neighbour":         {has: writer("neighbour")},
		"perhaps silent":           {has: writer("twin"), waits: "may be down"},
		"neighbour of that name":   {has: writer("twin"), age: time.Hour},
		"unknown":                  {has: writer("stranger"), waits: "does not know"},
		"ended":                    {has: other(func(o *executor.ForeignContainer) { o.Running = false })},
		"another place":            {has: other(func(o *executor.ForeignContainer) { o.Slot = 2 })},
		"another service":          {has: other(func(o *executor.ForeignContainer) { o.Service = "web" })},
		"another volume":           {has: other(func(o *executor.ForeignContainer) { o.Writes = []string{"logs"} })},
		"removed, and without one": {has: other(func(o *executor.ForeignContainer) { o.Writes = nil })},
	} {
		t.Run(name, func(t *testing.T) {
			engine := &sharedEngine{has: []executor.ForeignContainer{c.has}, ended: make(chan string, 1)}
			r := New(Config{
				Hostname: "here", Engine: engine, Nodes: func() map[string]state.AssignedNode { return nodes },
				Removed: removedStub, Log: slog.New(slog.DiscardHandler),
			})
			r.begun = time.Now().Add(-c.age)
			err := r.Permit(t.Context(), state.AssignedTask{
				Task: state.Task{ID: "t", ServiceName: "db", Slot: 1},
				Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
					Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}},
				}},
			})
			switch {
			case c.waits == "" && err != nil:
				t.Errorf("refused: %v", err)
			case c.waits != "" && (!errors.Is(err, worker.ErrTemporary) || !strings.Contains(err.Error(), c.waits)):
				t.Errorf("got %v, want to wait, and %q", err, c.waits)
			}
			if ended := len(engine.ended) > 0; ended != c.ends {
				t.Errorf("the container was ended: %t", ended)
			}
		})
	}
}

func removedStub(_ context.Context, ids []string) ([]string, error) {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id != "removed" }), nil
}

// TestOrphansEnd: what a node has left ends as soon as the node is removed, and not before.
func TestOrphansEnd(t *testing.T) {
	engine := &sharedEngine{
		has:   []executor.ForeignContainer{writer("removed"), writer("silent"), writer("new")},
		ended: make(chan string, 3),
	}
	nodes := map[string]state.AssignedNode{"self": {}, "silent": {Down: true}, "removed": {Down: true}}
	r := New(Config{
		Engine: engine, Nodes: func() map[string]state.AssignedNode { return nodes }, Removed: removedStub,
		Log: slog.New(slog.DiscardHandler),
	})
	if err := r.clear(t.Context()); err != nil || len(engine.ended) > 0 {
		t.Fatalf("%v; %d containers of members were ended", err, len(engine.ended))
	}
	r.Look()
	<-r.wake
	nodes = map[string]state.AssignedNode{"self": {}, "silent": {Down: true}}
	r.Look()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	if got := <-engine.ended; got != "db.1.removed" {
		t.Errorf("%s was ended", got)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if d := cmp.Diff([]executor.ForeignContainer{writer("silent"), writer("new")}, engine.has); d != "" {
		t.Errorf("left in the engine (-want +got):\n%s", d)
	}
}
