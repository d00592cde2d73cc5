package swarmtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/agent/task/tasktest"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Container is a container that a node has started.
type Container struct {
	Node    *Node
	Task    state.AssignedTask
	Started time.Time

	volumes  []string
	rebooted bool
}

// Running reports whether the container is still running.
func (c Container) Running() bool { return c.Node.engine.containers.Running(c.Task.Task.ID) }

// engine adds faults, volumes and reboots to a tasktest.Engine, and has every image. A container runs until it is
// stopped, unless its arguments are "exit CODE", or "sleep DURATION" for one that then succeeds.
type engine struct {
	task.Executor
	node       *Node
	containers *tasktest.Engine

	mu      sync.Mutex
	started []*Container
}

func newEngine(n *Node) *engine {
	containers := tasktest.NewEngine()
	return &engine{Executor: containers.Executor(), node: n, containers: containers}
}

// call takes as long as the engine needs to answer.
func (e *engine) call(ctx context.Context) error {
	err := e.node.Engine.pass(ctx)
	if errors.Is(err, errCut) {
		return task.Temporary(errors.New("cannot connect to the engine"))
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

// running returns the volumes of the running containers, by the IDs of their tasks.
func (e *engine) running() map[string][]string {
	e.mu.Lock()
	defer e.mu.Unlock()
	volumes := map[string][]string{}
	for _, c := range e.started {
		if e.containers.Running(c.Task.Task.ID) {
			volumes[c.Task.Task.ID] = c.volumes
		}
	}
	return volumes
}

// volumeIdle implements volume.Config.Idle.
func (e *engine) volumeIdle(ctx context.Context, name string) error {
	for id, volumes := range e.running() {
		if slices.Contains(volumes, name) {
			return fmt.Errorf("volume %s is in use by task %s", name, id)
		}
	}
	return e.call(ctx)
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

// Describe implements task.Executor.
func (e *engine) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	if err := e.call(ctx); err != nil {
		return swarm.NodeDescription{}, err
	}
	d, err := e.Executor.Describe(ctx)
	d.Hostname = e.node.Name
	return d, err
}

// DataVolumes and the next three methods are for the node's facts.
func (e *engine) DataVolumes(ctx context.Context) ([]state.Volume, error) {
	if err := e.call(ctx); err != nil {
		return nil, err
	}
	return e.node.disk.list(), nil
}

func (e *engine) DataPaths(context.Context) ([]state.DataPath, error) { return nil, nil }
func (e *engine) VolumesDir() string                                  { return "" }

func (e *engine) BindSource(context.Context, string) (none state.BindSource, _ error) {
	return none, errNeedsLab
}

// Controller implements task.Executor.
func (e *engine) Controller(t state.AssignedTask) (task.Controller, error) {
	spec := t.Spec.ContainerSpec
	if spec == nil {
		return nil, errNeedsLab
	}
	simple := t
	simple.Spec.ContainerSpec = &swarm.ContainerSpec{Image: tasktest.Image, Args: spec.Args}
	if len(spec.Args) == 0 {
		simple.Spec.ContainerSpec.Args = []string{"serve"}
	}
	inner, err := e.Executor.Controller(simple)
	volumes := state.TaskVolumes(&t.Task, spec, t.ServiceLabels, swarm.NodeDescription{Hostname: e.node.Name})
	return &controller{Controller: inner, engine: e, task: t, volumes: volumes}, err
}

// controller implements task.Controller.
type controller struct {
	task.Controller
	engine  *engine
	task    state.AssignedTask
	volumes []string
}

func (c *controller) Prepare(ctx context.Context) error {
	if err := c.engine.call(ctx); err != nil {
		return err
	}
	if err := c.engine.node.disk.mount(c.volumes, c.task.Task); err != nil {
		return task.Temporary(err)
	}
	return c.Controller.Prepare(ctx)
}

func (c *controller) Start(ctx context.Context) error {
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
			return task.ErrRebooted
		}
		return err
	}
	e.started = append(e.started, &Container{Node: e.node, Task: c.task, Started: time.Now(), volumes: c.volumes})
	e.node.note("starts %s", c.task.Task.Name())
	if args := c.task.Spec.ContainerSpec.Args; len(args) == 2 && args[0] == "sleep" {
		return c.exitAfter(args[1])
	}
	return err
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
	c.engine.mu.Lock()
	defer c.engine.mu.Unlock()
	if last := c.lastLocked(); last != nil && last.rebooted {
		return task.ErrRebooted
	}
	return result
}

func (c *controller) Shutdown(ctx context.Context) error {
	if err := c.engine.call(ctx); err != nil {
		return err
	}
	return c.Controller.Shutdown(ctx)
}

func (c *controller) Remove(ctx context.Context) error {
	if err := c.engine.call(ctx); err != nil {
		return err
	}
	return c.Controller.Remove(ctx)
}
