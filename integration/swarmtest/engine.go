package swarmtest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

const migrationTime = "2s"

// Container is a container that a node has started.
type Container struct {
	Node    *Node
	Task    state.AssignedTask
	Started time.Time
	Mounts  []Mount

	rebooted bool
	// signal is when the container got its stop signal. Copies of the Container share it.
	signal *atomic.Pointer[time.Time]
}

// Running reports whether the container is still running.
func (c Container) Running() bool { return c.Node.engine.containers.Running(c.Task.Task.ID) }

// signaled returns when the container got its stop signal, or zero.
func (c Container) signaled() time.Time { return pointer.Value(c.signal.Load()) }

// engine adds faults, volumes and reboots to a workertest.Engine, and has every image. A container runs until it is
// stopped, unless it has one of these arguments:
//
//	exit CODE        it ends at once
//	sleep DURATION   it then succeeds
//	migrate VERSION  it succeeds after migrationTime, and its writes leave that Write.Schema
//	slow DURATION    it runs on, and takes that long to become healthy, and to stop
//
// With "memory MIB", it takes that much of Size.Memory.
type engine struct {
	worker.Executor
	node       *Node
	containers *workertest.Engine

	mu      sync.Mutex
	started []*Container
	created map[string]Container // those that exist, by the IDs of their tasks
}

func newEngine(n *Node) *engine {
	containers := workertest.NewEngine()
	return &engine{Executor: containers.Executor(), node: n, containers: containers, created: map[string]Container{}}
}

// call takes as long as the engine needs to answer.
func (e *engine) call(ctx context.Context) error {
	err := e.node.Engine.pass(ctx)
	if errors.Is(err, errCut) {
		return worker.Temporary(errors.New("cannot connect to the engine"))
	}
	return err
}

func (e *engine) all() (all []Container) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.started {
		all = append(all, *c)
	}
	return all
}

// existing returns the containers that have not been removed.
func (e *engine) existing() []Container {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Collect(maps.Values(e.created))
}

// running returns the running containers, by the IDs of their tasks.
func (e *engine) running() map[string]Container {
	e.mu.Lock()
	defer e.mu.Unlock()

	running := map[string]Container{}
	for id := range e.created {
		if e.containers.Running(id) {
			running[id] = e.created[id]
		}
	}
	return running
}

// Remove implements worker.Executor. An unnamed volume without files ends with its last container.
func (e *engine) Remove(ctx context.Context, taskID string) error {
	if err := e.Executor.Remove(ctx, taskID); err != nil {
		return err
	}

	e.mu.Lock()
	removed := e.created[taskID]
	delete(e.created, taskID)
	e.mu.Unlock()

	for _, m := range removed.Mounts {
		if state.IsKept(m.Source) && len(e.users(m.Source)) == 0 {
			e.node.disk.removeIfEmpty(m.Source)
		}
	}
	return nil
}

func (e *engine) powerOff() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.started {
		if c.Running() {
			c.rebooted = true
			e.containers.Exit(c.Task.Task.ID, 255)
		}
	}
}

// Describe implements worker.Executor.
func (e *engine) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	if err := e.call(ctx); err != nil {
		return swarm.NodeDescription{}, err
	}
	d, err := e.Executor.Describe(ctx)
	d.Hostname = e.node.Name
	return d, err
}

// Controller implements worker.Executor.
func (e *engine) Controller(t state.AssignedTask) (worker.Controller, error) {
	spec := t.Spec.ContainerSpec
	if spec == nil {
		return nil, errNeedsLab
	}
	simple := t
	simple.Spec.ContainerSpec = &swarm.ContainerSpec{Image: workertest.Image, Args: spec.Args}
	if len(spec.Args) == 0 {
		simple.Spec.ContainerSpec.Args = []string{"serve"}
	}
	inner, err := e.Executor.Controller(simple)
	return &controller{Controller: inner, engine: e, task: t}, err
}

// controller implements worker.Controller.
type controller struct {
	worker.Controller
	engine *engine
	task   state.AssignedTask
}

func (c *controller) Prepare(ctx context.Context) error {
	e := c.engine
	if err := e.call(ctx); err != nil {
		return err
	}

	if err := e.node.admit(ctx, c.task); err != nil {
		return err
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if _, exists := e.created[c.task.Task.ID]; !exists {
		mounts, err := e.node.prepareMounts(c.task)
		if err != nil {
			return err
		}
		e.created[c.task.Task.ID] = Container{Node: e.node, Task: c.task, Mounts: mounts}
	}
	return c.Controller.Prepare(ctx)
}

func (c *controller) Start(ctx context.Context) error {
	if err := c.startContainer(ctx); err != nil {
		return err
	}
	worker.EndTurn(ctx)
	return c.beSlow(ctx)
}

// beSlow takes the time of a container with the argument slow.
func (c *controller) beSlow(ctx context.Context) error {
	duration := argument(c.task, "slow")
	if duration == "" {
		return nil
	}

	d, err := time.ParseDuration(duration)
	if err != nil {
		return err
	}
	return ctxtime.Sleep(ctx, d)
}

func (c *controller) startContainer(ctx context.Context) error {
	e := c.engine
	if err := e.call(ctx); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	wasRunning := e.containers.Running(c.task.Task.ID)
	err := c.Controller.Start(ctx)
	last := c.lastLocked()
	startedAgain := !wasRunning && e.containers.Running(c.task.Task.ID)
	if last != nil && !startedAgain {
		if last.rebooted {
			return worker.ErrRebooted
		}
		return err
	}
	mounts := slices.Clone(e.created[c.task.Task.ID].Mounts)
	for i, m := range mounts {
		mounts[i].Found = e.node.Read(m.Source)
	}
	e.started = append(e.started, &Container{
		Node: e.node, Task: c.task, Started: time.Now(), Mounts: mounts, signal: new(atomic.Pointer[time.Time]),
	})
	e.node.note("starts %s", c.task.Task.Name())

	if duration := argument(c.task, "sleep"); duration != "" {
		return c.exitAfter(duration)
	}
	if argument(c.task, "migrate") != "" {
		return c.exitAfter(migrationTime)
	}
	return err
}

// argument returns the word after a task's command, or "" if the task has another command.
func argument(t state.AssignedTask, command string) string {
	args := t.Spec.ContainerSpec.Args
	if len(args) != 2 || args[0] != command {
		return ""
	}
	return args[1]
}

func (c *controller) exitAfter(duration string) error {
	d, err := time.ParseDuration(duration)
	time.AfterFunc(d, func() {
		if id := c.task.Task.ID; c.engine.containers.Running(id) {
			c.engine.containers.Exit(id, 0)
		}
	})
	return err
}

// lastLocked returns the task's last container, or nil.
func (c *controller) lastLocked() *Container {
	for _, started := range slices.Backward(c.engine.started) {
		if started.Task.Task.ID == c.task.Task.ID {
			return started
		}
	}
	return nil
}

func (c *controller) Wait(ctx context.Context) error {
	result := c.Controller.Wait(ctx)
	if err := c.engine.call(ctx); err != nil {
		return err
	}
	defer c.engine.node.disk.changed() // a node looks into the volumes of a task that has ended
	c.engine.mu.Lock()
	defer c.engine.mu.Unlock()
	if last := c.lastLocked(); last != nil && last.rebooted {
		return worker.ErrRebooted
	}
	return result
}

func (c *controller) Shutdown(ctx context.Context) error {
	if err := c.engine.call(ctx); err != nil {
		return err
	}

	c.engine.mu.Lock()
	last := c.lastLocked()
	c.engine.mu.Unlock()
	if last != nil && last.Running() {
		last.signal.CompareAndSwap(nil, new(time.Now()))
		if err := c.beSlow(ctx); err != nil {
			return err
		}
	}

	defer c.engine.node.disk.changed()
	return c.Controller.Shutdown(ctx)
}

func (c *controller) Remove(ctx context.Context) error {
	if err := c.engine.call(ctx); err != nil {
		return err
	}
	return c.engine.Remove(ctx, c.task.Task.ID)
}
