package tasklog

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/state"
)

// Label is on the container of each task, and says in JSON what its log belongs to.
const Label = "meshswarm.log"

// record is the value of Label.
type record struct {
	Source logs.Source `json:"Source"`
	// Repeats is set if the task follows a crash. Its own crash would not be the first of its kind.
	Repeats bool `json:"Repeats,omitempty"`
}

func recordOf(t *state.AssignedTask) record {
	source := logs.Source{
		Stack: t.ServiceLabels[state.LabelStack], Service: t.Task.ServiceName, ServiceID: t.Task.ServiceID,
		Version: t.Task.SpecVersion, Deploy: t.Task.Deploy, Task: t.Task.ID, Slot: t.Task.Slot,
		StackID: t.Task.StackID,
	}
	if t.Task.Hook {
		source.Hook = t.Task.HookName()
	}
	return record{Source: source, Repeats: t.Task.Crashes > 0}
}

// Record returns the value of Label for a task.
func Record(t *state.AssignedTask) string {
	text, _ := json.Marshal(recordOf(t)) // strings and numbers
	return string(text)
}

// recordIn returns the record in a container's labels. An engine may still store ended containers of 0.4 with their
// logs, which have no Label. For those it falls back to the assigned task, and then to Docker's labels, which lack some
// fields.
func (c *Collector) recordIn(labels map[string]string) (r record) {
	id := labels[state.LabelTask]
	if json.Unmarshal([]byte(labels[Label]), &r) == nil && r.Source.Task == id {
		return r
	}
	if t, ok := c.cfg.Tasks()[id]; ok && t.ServiceLabels != nil {
		return recordOf(&t)
	}
	source := logs.Source{
		Stack: labels[state.LabelStack], Service: labels["com.docker.swarm.service.name"],
		ServiceID: labels["com.docker.swarm.service.id"], Task: id, Hook: labels[state.LabelHook],
	}
	slot, _, _ := strings.Cut(strings.TrimPrefix(labels["com.docker.swarm.task.name"], source.Service+"."), ".")
	source.Slot, _ = strconv.Atoi(slot) // a task of a global service has its node there
	return record{Source: source}
}

// taskLog is the log of one container. Its ID is also that of its series.
type taskLog struct {
	id string
	record
	created time.Time
	// format is nil until the container has been inspected.
	format atomic.Pointer[format]
	// copied is the number of lines in the series once the whole log of the ended container is copied, and -1 until
	// then.
	copied atomic.Int64

	// copying is held during a copy, and guards the rest.
	copying sync.Mutex
	// last is when the last copy began, and lines is how many it found.
	last, due time.Time
	lines     int
	// triedEnded is set if the container had ended before the last copy.
	triedEnded bool
	// These are set once the log is protected, a failure was logged, and BeforeRemoval has finished with the ended
	// container.
	protected, warned, removed bool
}

// listed is a log, and whether its container had ended when it was listed.
type listed struct {
	*taskLog
	ended bool
}

// format is how an engine keeps a log.
type format struct {
	podman, tty bool
	driver      string
	// size is that of one of its files, or 0 if it is not known.
	size int64
}

var errUnreadable = errors.New("the log driver cannot be read")

func (c *Collector) formatOf(ctx context.Context, t *taskLog) (*format, error) {
	if f := t.format.Load(); f != nil {
		return f, nil
	}
	found, err := c.cfg.Engine.ContainerInspect(ctx, t.id)
	if err != nil {
		return nil, err
	}
	podman, err := c.isPodman(ctx)
	if err != nil {
		return nil, err
	}
	f := &format{podman: podman, tty: found.Config != nil && found.Config.Tty}
	if found.ContainerJSONBase != nil && found.HostConfig != nil {
		f.driver = found.HostConfig.LogConfig.Type
		f.size, _ = units.RAMInBytes(found.HostConfig.LogConfig.Config["max-size"])
	}
	t.format.Store(f)
	return f, nil
}

func (c *Collector) isPodman(ctx context.Context) (bool, error) {
	if known := c.podman.Load(); known != nil {
		return *known, nil
	}
	version, err := c.cfg.Engine.ServerVersion(ctx)
	if err != nil {
		return false, err
	}
	podman := slices.ContainsFunc(version.Components, func(part types.ComponentVersion) bool {
		return strings.HasPrefix(part.Name, "Podman")
	})
	c.podman.Store(&podman)
	return podman, nil
}

// list returns the logs of the node's containers.
func (c *Collector) list(ctx context.Context) (all []listed, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTime)
	defer cancel()
	mine := filters.NewArgs(filters.Arg("label", state.LabelSwarm+"="+c.cfg.SwarmID),
		filters.Arg("label", state.LabelNode+"="+c.cfg.NodeID))
	containers, err := c.cfg.Engine.ContainerList(ctx, container.ListOptions{All: true, Filters: mine})
	for _, summary := range containers {
		if t, ok := c.logOf(summary); ok {
			all = append(all, t)
		}
	}
	return all, err
}

// logOf returns the log of a container. It returns false for containers whose logs are not kept: those of other nodes,
// sandboxes, one-off commands, and containers that were never started.
func (c *Collector) logOf(summary container.Summary) (listed, bool) {
	labels := summary.Labels
	isSandbox := labels[state.LabelSandbox] != ""
	isMine := labels[state.LabelSwarm] == c.cfg.SwarmID && labels[state.LabelNode] == c.cfg.NodeID
	isTask := isMine && !isSandbox && labels[state.LabelTask] != ""
	if !isTask || labels[state.LabelHook] == state.OneOffName || summary.State == container.StateCreated {
		return listed{}, false
	}
	c.mu.Lock()
	t := c.logs[summary.ID]
	c.mu.Unlock()
	if t == nil {
		t = c.add(&taskLog{id: summary.ID, record: c.recordIn(labels), created: time.Unix(summary.Created, 0)})
	}
	return listed{t, summary.State == container.StateExited || summary.State == container.StateDead}, true
}

// add returns the log with the ID of t, which is t unless another goroutine was faster.
func (c *Collector) add(t *taskLog) *taskLog {
	t.copied.Store(-1)
	t.last = t.created
	t.due = time.Now().Add(minInterval)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.logs[t.id] == nil {
		c.logs[t.id] = t
	}
	return c.logs[t.id]
}
