// Package orphans handles containers of other nodes in this node's engine. Usually such a node ran on this machine, and
// lost its data directory; several nodes may also share an engine, on a test machine. Containers of nodes that were
// removed from the swarm are removed here, because no other node would. Those of a silent node stay; but no task of
// this node starts while one of them may write to the same files.
package orphans

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// silenceTime is longer than the leader takes to mark a silent node as down.
const silenceTime = dispatch.MaxSilence + 5*time.Second

// backoff is the pause after a failed attempt to remove orphans.
var backoff = ctxtime.Backoff{First: time.Second, Max: time.Minute}

// Config is what the orphans of a node need.
type Config struct {
	Hostname string
	Engine   interface {
		ForeignContainers(ctx context.Context) ([]executor.ForeignContainer, error)
		RemoveForeign(ctx context.Context, o executor.ForeignContainer) error
	}
	// Nodes are those of the swarm, by the last assignments.
	Nodes func() map[string]state.AssignedNode
	// Removed returns which of some nodes were removed from the swarm, as the leader knows.
	Removed func(ctx context.Context, ids []string) ([]string, error)
	Log     *slog.Logger
}

// Orphans are the containers of other nodes in this node's engine.
type Orphans struct {
	Config
	begun time.Time     // when this node's process did
	wake  chan struct{} // capacity 1: there may be something to end

	mu   sync.Mutex
	last map[string]state.AssignedNode
}

// New returns the Orphans of a node that has just started.
func New(c Config) *Orphans {
	return &Orphans{Config: c, begun: time.Now(), wake: make(chan struct{}, 1)}
}

// Look wakes Run on its first call, and if a node has left the swarm since the last call. Call it after every change of
// the assignments.
func (o *Orphans) Look() {
	now := o.Nodes()
	o.mu.Lock()
	defer o.mu.Unlock()
	gone := o.last == nil
	for id := range o.last {
		if _, is := now[id]; !is {
			gone = true
		}
	}
	o.last = now
	if gone {
		wakeup.Send(o.wake)
	}
}

// Run removes orphans of removed nodes, at the start and whenever a node has left the swarm.
func (o *Orphans) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-o.wake:
		}
		for failures := 0; ; failures++ {
			err := o.clear(ctx)
			if err == nil {
				break
			}
			o.Log.Debug("end what removed nodes have left", "err", err)
			if ctxtime.Sleep(ctx, backoff.Pause(failures)) != nil {
				return nil
			}
		}
	}
}

func (o *Orphans) clear(ctx context.Context) error {
	others, err := o.Engine.ForeignContainers(ctx)
	if err != nil {
		return err
	}
	_, err = o.end(ctx, others)
	return err
}

// end removes the containers of removed nodes, and returns the remaining containers. It asks the leader first, because
// a node that is missing from the assignments may also be new.
func (o *Orphans) end(
	ctx context.Context, others []executor.ForeignContainer,
) (left []executor.ForeignContainer, err error) {
	known := o.Nodes()
	var ask []string
	for _, other := range others {
		if _, is := known[other.Node]; !is && !slices.Contains(ask, other.Node) {
			ask = append(ask, other.Node)
		}
	}
	if len(ask) == 0 {
		return others, nil
	}
	removed, err := o.Removed(ctx, ask)
	if err != nil {
		return others, fmt.Errorf("ask the leader which nodes were removed: %w", err)
	}
	for _, other := range others {
		if !slices.Contains(removed, other.Node) {
			left = append(left, other)
			continue
		}
		o.Log.Info("ending a container that a removed node has left", "container", other.Name, "peer", other.Node)
		err = errors.Join(err, o.Engine.RemoveForeign(ctx, other))
	}
	return left, err
}

// Permit implements worker.Config.Permit. It delays a task while a container of a former node of this machine runs in
// the same slot and writes to the same files.
func (o *Orphans) Permit(ctx context.Context, t state.AssignedTask) error {
	mounted := writes(t)
	if len(mounted) == 0 {
		return nil
	}
	others, err := o.Engine.ForeignContainers(ctx)
	if err != nil {
		return worker.Temporary(err)
	}
	others = slices.DeleteFunc(others, func(other executor.ForeignContainer) bool {
		sameSlot := other.Service == t.Task.ServiceName && other.Slot == t.Task.Slot
		sameFiles := slices.ContainsFunc(other.Writes, func(w string) bool { return slices.Contains(mounted, w) })
		return !other.Running || !sameSlot || !sameFiles
	})
	if others, err = o.end(ctx, others); err != nil {
		return worker.Temporary(err)
	}
	for _, other := range others {
		if why := o.former(other.Node); why != "" {
			return worker.Temporary(reason.Errorf("waits until container %s has stopped, which uses the same files: "+
				"it is of node %s, %s", other.Name, other.Node, why))
		}
	}
	return nil
}

// former explains why a task must wait for a container of the node id: that node ran on this machine before, and will
// not stop its containers. It returns "" for a node that merely shares the engine.
func (o *Orphans) former(id string) string {
	n, member := o.Nodes()[id]
	switch {
	case !member:
		return "which the swarm does not know: stop the container"
	case n.Hostname != o.Hostname:
		return ""
	case n.Down:
		return "which is down: start it, or remove it with `meshswarm node rm --force " + id + "`"
	case time.Since(o.begun) < silenceTime:
		return "which may be down"
	}
	return ""
}

// writes returns the volumes and host paths that a task can write to.
func writes(t state.AssignedTask) (out []string) {
	if t.Spec.ContainerSpec == nil {
		return nil
	}
	for _, m := range t.Spec.ContainerSpec.Mounts {
		onDisk := m.Type == mount.TypeVolume || m.Type == mount.TypeBind
		if onDisk && !m.ReadOnly && m.Source != "" {
			out = append(out, m.Source)
		}
	}
	return out
}
