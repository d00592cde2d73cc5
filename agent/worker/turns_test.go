package worker_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// pace is how long the steps of a task take on the virtual clock.
type pace struct{ pull, create, start, health, stop time.Duration }

// pacedNode is a worker whose tasks take time. Use it in a synctest bubble.
type pacedNode struct {
	worker.Executor
	engine *workertest.Engine
	w      *worker.Worker
	tasks  map[string]state.AssignedTask
	// rebooted makes tasks end as if their machine had restarted.
	rebooted atomic.Bool

	mu         sync.Mutex
	paces      map[string]pace // by the service's name
	busy, most int             // tasks that are creating or starting their containers
	events     []string
}

func newPacedNode(t *testing.T, cfg worker.Config) *pacedNode {
	engine := workertest.NewEngine()
	n := &pacedNode{
		Executor: engine.Executor(), engine: engine, tasks: map[string]state.AssignedTask{}, paces: map[string]pace{},
	}

	cfg.Executor = n
	w, err := worker.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	n.w = w

	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return n
}

// add assigns a task of a service, lets it get as far as it can at once, and returns its ID.
func (n *pacedNode) add(service string, p pace, changes ...func(*state.AssignedTask)) string {
	t := workertest.NewTask("run")
	t.Task.ServiceID, t.Task.ServiceName = service, service
	for _, change := range changes {
		change(&t)
	}

	n.mu.Lock()
	n.paces[service] = p
	n.mu.Unlock()

	n.put(t)
	return t.Task.ID
}

func (n *pacedNode) put(t state.AssignedTask) {
	n.tasks[t.Task.ID] = t
	n.w.Assign(n.tasks)
	synctest.Wait()
}

func (n *pacedNode) expect(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()

	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(n.events, want) {
		t.Fatalf("events = %q, want %q", n.events, want)
	}
}

func (n *pacedNode) note(event string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.events = append(n.events, event)
}

func (n *pacedNode) work(ctx context.Context, d time.Duration) error {
	n.mu.Lock()
	n.busy++
	n.most = max(n.most, n.busy)
	n.mu.Unlock()

	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.busy--
	}()
	return spend(ctx, d)
}

func spend(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
	}
	return context.Cause(ctx)
}

func (n *pacedNode) Controller(t state.AssignedTask) (worker.Controller, error) {
	inner, err := n.Executor.Controller(t)

	n.mu.Lock()
	defer n.mu.Unlock()
	return pacedController{Controller: inner, n: n, task: t.Task, pace: n.paces[t.Task.ServiceName]}, err
}

type pacedController struct {
	worker.Controller
	n    *pacedNode
	task state.Task
	pace pace
}

func (c pacedController) Prepare(ctx context.Context) error {
	if c.n.rebooted.Load() {
		return worker.ErrRebooted
	}
	if err := spend(ctx, c.pace.pull); err != nil {
		return err
	}
	if err := worker.AwaitTurn(ctx); err != nil {
		return err
	}
	if err := c.n.work(ctx, c.pace.create); err != nil {
		return err
	}
	return c.Controller.Prepare(ctx)
}

func (c pacedController) Start(ctx context.Context) error {
	if err := c.n.work(ctx, c.pace.start); err != nil {
		return err
	}
	c.n.note("start " + c.task.ServiceName)
	worker.EndTurn(ctx)

	if err := spend(ctx, c.pace.health); err != nil {
		return err
	}
	return c.Controller.Start(ctx)
}

func (c pacedController) Shutdown(ctx context.Context) error {
	if c.n.engine.Running(c.task.ID) {
		c.n.note("signal " + c.task.ServiceName)
		if err := spend(ctx, c.pace.stop); err != nil {
			return err
		}
	}
	return c.Controller.Shutdown(ctx)
}

var ordinary = pace{create: time.Second, start: time.Second}

func TestStartsAreBounded(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		const places, tasks = 3, 30
		n := newPacedNode(t, worker.Config{Starts: places})
		var last string
		for range tasks {
			last = n.add("web", ordinary)
		}

		synctest.Sleep(5 * time.Second)
		status, reasons := state.UnpackReasons(n.w.Statuses()[last])
		if reasons.Of(status.Message).Code != reason.Queued || status.Err != "" {
			t.Errorf("the last task has the status %+v, want one that says that it is queued", status)
		}

		synctest.Sleep(time.Minute)
		n.expect(t, slices.Repeat([]string{"start web"}, tasks)...)
		if n.most != places {
			t.Errorf("%d tasks started at the same time, want %d", n.most, places)
		}
	})
}

func TestStartsGoInOrderOfArrival(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newPacedNode(t, worker.Config{Starts: 1})
		for _, name := range []string{"a", "b", "c", "d"} {
			n.add(name, ordinary)
		}

		synctest.Sleep(5 * time.Second)
		n.expect(t, "start a", "start b")
		synctest.Sleep(time.Minute)
		n.expect(t, "start a", "start b", "start c", "start d")
	})
}

func TestHooksGoFirst(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newPacedNode(t, worker.Config{Starts: 1})
		for _, name := range []string{"a", "b", "c"} {
			n.add(name, ordinary)
		}
		n.add("hook", ordinary, func(t *state.AssignedTask) { t.Task.Hook = true })

		synctest.Sleep(time.Minute)
		n.expect(t, "start a", "start hook", "start b", "start c")
	})
}

func TestWaitsHoldNoPlace(t *testing.T) {
	hold := func(t *state.AssignedTask) { t.Task.DesiredState = swarm.TaskStateReady }
	for _, c := range []struct {
		name    string
		first   pace
		changes []func(*state.AssignedTask)
		within  time.Duration
	}{
		{name: "pull", first: pace{pull: time.Hour}},
		{name: "health", first: pace{health: time.Hour}},
		{name: "held", changes: []func(*state.AssignedTask){hold}},
		{name: "refused"},
		{name: "stuck", first: pace{create: time.Hour}, within: 10 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				permit := func(_ context.Context, t state.AssignedTask) error {
					if t.Task.ServiceName == "refused" {
						return worker.ErrTemporary
					}
					return nil
				}
				n := newPacedNode(t, worker.Config{Starts: 1, Permit: permit})
				n.add(c.name, c.first, c.changes...)
				next := n.add("next", pace{})

				synctest.Sleep(c.within)
				synctest.Wait()
				if !n.engine.Running(next) {
					t.Errorf("the next task has the status %+v, want it to run", n.w.Statuses()[next])
				}
			})
		})
	}
}

func TestQueuedTaskStopsAtOnce(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newPacedNode(t, worker.Config{Starts: 1})
		n.add("a", ordinary)
		id := n.add("b", ordinary)
		n.add("c", ordinary)

		n.put(desired(n.tasks[id], swarm.TaskStateShutdown))
		if got := n.w.Statuses()[id].State; got != swarm.TaskStateShutdown {
			t.Errorf("the stopped task is %s, want shutdown", got)
		}

		synctest.Sleep(4 * time.Second)
		n.expect(t, "start a", "start c")
	})
}
