package worker_test

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

// drains has a Config.Drain that reports its calls, and returns what is sent to end, or when its context ends.
type drains struct {
	begun chan state.AssignedTask
	end   chan error
	ended chan error // why the context ended
}

func newDrains() *drains {
	return &drains{begun: make(chan state.AssignedTask, 10), end: make(chan error), ended: make(chan error, 10)}
}

func (d *drains) drain(ctx context.Context, t state.AssignedTask) error {
	d.begun <- t
	select {
	case err := <-d.end:
		return err
	case <-ctx.Done():
		d.ended <- context.Cause(ctx)
		return context.Cause(ctx)
	}
}

// drained starts a node with a running task in a network.
func drained(t *testing.T, grace time.Duration) (*node, *drains, state.AssignedTask) {
	t.Helper()
	n, d, at := newNode(t), newDrains(), networked("run")
	at.Spec.ContainerSpec.StopGracePeriod = &grace
	n.drain = d.drain
	n.start()
	n.assign(at)
	n.wait(at.Task.ID, "running started")
	return n, d, at
}

func networked(args ...string) state.AssignedTask {
	at := workertest.NewTask(args...)
	at.Task.Networks = []state.Attachment{
		{NetworkID: "n", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.1.2/24")}},
	}
	return at
}

func within[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(time.Minute):
		t.Fatal("not in time: ", what)
	}
	panic("unreachable")
}

// A task that is ordered to stop runs until it is drained, whether that succeeds or not.
func TestDrain(t *testing.T) {
	for name, err := range map[string]error{"drained": nil, "a drain that fails": errors.New("no answer")} {
		t.Run(name, func(t *testing.T) {
			n, d, at := drained(t, time.Minute)
			at.Task.Modified = 7
			n.assign(desired(at, swarm.TaskStateShutdown))
			got := within(t, "drain", d.begun).Task
			if got.Modified != 7 || got.DesiredState != swarm.TaskStateShutdown {
				t.Errorf("drain got %+v", got)
			}
			at.Task.Modified = 9 // a later change of the task does not start another drain
			n.assign(desired(at, swarm.TaskStateRemove))
			if !n.engine.Running(at.Task.ID) {
				t.Error("the task was stopped before it was drained")
			}
			d.end <- err
			n.wait(at.Task.ID, "shutdown shutdown")
			if len(d.begun) != 0 {
				t.Error("a second drain")
			}
		})
	}
}

// A node that returns gets the order to stop a task together with its replacement. They never write to the same volume
// at the same time. Other tasks do not wait.
func TestOneWriter(t *testing.T) {
	n, d, old := drained(t, time.Hour)
	data := mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data"}
	old.Spec.ContainerSpec.Mounts = []mount.Mount{data}
	next, elsewhere, reader := networked("run"), networked("run"), networked("run")
	next.Spec.ContainerSpec.Mounts = []mount.Mount{data}
	elsewhere.Spec.ContainerSpec.Mounts = []mount.Mount{data}
	elsewhere.Task.Slot = old.Task.Slot + 1
	data.ReadOnly = true
	reader.Spec.ContainerSpec.Mounts = []mount.Mount{data}
	n.assign(desired(old, swarm.TaskStateShutdown), next, elsewhere, reader)
	within(t, "drain", d.begun)
	n.wait(elsewhere.Task.ID, "running started")
	n.wait(reader.Task.ID, "running started")
	n.poll(func() string {
		if st := n.w.Statuses()[next.Task.ID]; !strings.Contains(st.Err, old.Task.ID) {
			return "the next task does not say what it waits for"
		}
		return ""
	})
	if n.engine.Running(next.Task.ID) {
		t.Error("two tasks write to one volume")
	}
	d.end <- nil
	n.wait(old.Task.ID, "shutdown shutdown")
	n.wait(next.Task.ID, "running started")
}

// The grace period bounds the drain.
func TestDrainIsBounded(t *testing.T) {
	n, d, at := drained(t, 50*time.Millisecond)
	n.assign(desired(at, swarm.TaskStateShutdown))
	within(t, "drain", d.begun)
	within(t, "end of the drain", d.ended)
	n.wait(at.Task.ID, "shutdown shutdown")
}

// A drain is cut short when the node stops, or when the managers have deleted the task.
func TestDrainIsShortened(t *testing.T) {
	n, d, at := drained(t, time.Hour)
	n.assign(desired(at, swarm.TaskStateShutdown))
	within(t, "drain", d.begun)
	if err := n.w.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	within(t, "end of the drain", d.ended)
	n.wait(at.Task.ID, "shutdown shutdown")

	n, d, at = drained(t, time.Hour)
	n.assign(desired(at, swarm.TaskStateShutdown))
	within(t, "drain", d.begun)
	n.assign()
	within(t, "end of the drain", d.ended)
	n.poll(func() string {
		if left, _ := n.engine.Executor().Leftovers(t.Context()); len(left) != 0 {
			return "the task is left"
		}
		return ""
	})
}

// A worker that ends leaves the task running. The next one drains it again.
func TestDrainAfterRestart(t *testing.T) {
	n, d, at := drained(t, time.Hour)
	n.assign(desired(at, swarm.TaskStateShutdown))
	within(t, "drain", d.begun)
	n.start()
	if !n.engine.Running(at.Task.ID) {
		t.Fatal("the end of the worker stopped the task")
	}
	n.assign(desired(at, swarm.TaskStateShutdown))
	within(t, "second drain", d.begun)
	d.end <- nil
	n.wait(at.Task.ID, "shutdown shutdown")
}

// Tasks without a network, or that do not run yet, have no flows.
func TestNothingToDrain(t *testing.T) {
	n, d := newNode(t), newDrains()
	n.drain = d.drain
	n.start()
	alone, held := workertest.NewTask("run"), networked("run")
	n.assign(alone, desired(held, swarm.TaskStateReady))
	n.wait(alone.Task.ID, "running started")
	n.wait(held.Task.ID, "ready prepared")
	n.assign(desired(alone, swarm.TaskStateShutdown), desired(held, swarm.TaskStateShutdown))
	n.wait(alone.Task.ID, "shutdown shutdown")
	n.wait(held.Task.ID, "shutdown shutdown")
	if len(d.begun) != 0 {
		t.Error("a task without flows was drained")
	}
}
