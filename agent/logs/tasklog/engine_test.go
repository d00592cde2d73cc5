package tasklog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/logs/logstore"
	"github.com/meshswarm/meshswarm/state"
)

// node is an engine in memory, and the directory of a store.
type node struct {
	t   *testing.T
	dir string

	mu         sync.Mutex
	containers []*fakeContainer
	statuses   map[string]swarm.TaskStatus
	// sent counts the lines that the engine has sent. away makes it fail.
	sent int
	away bool
	// lists counts the lists of containers.
	lists int
	// podman makes it leave out the fractions of times.
	podman bool
	// beforeLogs is called once, at the next request for a log.
	beforeLogs func()
}

type fakeContainer struct {
	container.Summary
	driver string
	lines  []logs.Line
}

func newNode(t *testing.T) *node {
	return &node{t: t, dir: filepath.Join(t.TempDir(), "logs"), statuses: map[string]swarm.TaskStatus{}}
}

// start returns the collector of a new agent.
func (n *node) start(size int64) *Collector {
	return New(Config{
		Engine: n, Store: logstore.New(logstore.Config{Dir: n.dir, Size: size}), SwarmID: "swarm", NodeID: "node",
		Tasks:    func() map[string]state.AssignedTask { return map[string]state.AssignedTask{"other": {}} },
		Statuses: func() map[string]swarm.TaskStatus { return n.statuses },
	})
}

// run adds the running container of a task of shop_web.
func (n *node) run(task state.Task) *fakeContainer {
	task.ServiceName = "shop_web"
	assigned := state.AssignedTask{Task: task, ServiceLabels: map[string]string{state.LabelStack: "shop"}}
	c := &fakeContainer{ID: "c-" + task.ID, State: container.StateRunning,
		Created: time.Now().Unix(), Labels: map[string]string{
			state.LabelSwarm: "swarm", state.LabelNode: "node", state.LabelTask: task.ID, Label: Record(&assigned),
		}}
	n.change(func() { n.containers = append(n.containers, c) })
	return c
}

func (n *node) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// write adds the lines "from" to "to", on alternating streams. Five in a row have the same time.
func (n *node) write(c *fakeContainer, from, to int) {
	n.change(func() {
		for i := from; i <= to; i++ {
			c.lines = append(c.lines, logs.Line{Time: time.Unix(c.Created, int64(i/5)*1e6),
				Stream: []logs.Stream{logs.Stdout, logs.Stderr}[i%2], Text: []byte(strconv.Itoa(i))})
		}
	})
}

func (n *node) remove(c *Collector, gone *fakeContainer) {
	n.t.Helper()
	if err := c.BeforeRemoval(n.t.Context(), gone.Summary); err != nil {
		n.t.Error(err)
	}
	n.change(func() {
		n.containers = slices.DeleteFunc(n.containers, func(o *fakeContainer) bool { return o == gone })
	})
}

func (n *node) ServerVersion(context.Context) (v types.Version, err error) {
	if n.podman {
		v.Components = []types.ComponentVersion{{Name: "Podman Engine"}}
	}
	return v, nil
}

func (n *node) ContainerList(context.Context, container.ListOptions) (all []container.Summary, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lists++
	if n.away {
		return nil, errors.New("away")
	}
	for _, c := range n.containers {
		all = append(all, c.Summary)
	}
	return all, nil
}

func (n *node) find(id string) (c *fakeContainer, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.IndexFunc(n.containers, func(c *fakeContainer) bool { return c.ID == id }); i >= 0 {
		return n.containers[i], nil
	}
	return nil, cerrdefs.ErrNotFound
}

func (n *node) ContainerInspect(_ context.Context, id string) (container.InspectResponse, error) {
	_, err := n.find(id)
	return container.InspectResponse{}, err
}

func (n *node) ContainerLogs(ctx context.Context, id string, o container.LogsOptions) (io.ReadCloser, error) {
	var before func()
	n.change(func() { before, n.beforeLogs = n.beforeLogs, nil })
	if before != nil {
		before()
	}
	c, err := n.find(id)
	switch {
	case err != nil || ctx.Err() != nil:
		return nil, errors.Join(err, ctx.Err())
	case c.driver != "":
		return nil, cerrdefs.ErrNotImplemented
	case o.Details, n.podman && (o.Tail != "all" || o.Follow):
		n.t.Errorf("the request has %+v", o)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	lines := c.lines // a followed log breaks off, too, as if the engine had restarted
	if tail, err := strconv.Atoi(o.Tail); err == nil {
		lines = lines[max(0, len(lines)-tail):]
	}
	n.sent += len(lines)
	var body bytes.Buffer
	since, _ := strconv.ParseInt(o.Since, 10, 64)
	for _, l := range lines {
		if !l.Time.After(time.Unix(since, 0)) {
			continue
		}
		if n.podman {
			l.Time = l.Time.Truncate(time.Second)
		}
		stream := map[logs.Stream]stdcopy.StdType{logs.Stdout: stdcopy.Stdout, logs.Stderr: stdcopy.Stderr}[l.Stream]
		fmt.Fprintf(stdcopy.NewStdWriter(&body, stream), "%s %s\n", l.Time.Format(time.RFC3339Nano), l.Text)
	}
	return io.NopCloser(&body), nil
}
