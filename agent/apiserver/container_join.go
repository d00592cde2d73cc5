package apiserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// A running container is connected to each additional network by a separate task (state.AttachedContainer.Joins). That
// task ends when the container stops, so the node reconnects the container after each start: at once if the node served
// the start request, and otherwise by polling, because the engine also restarts containers by itself.
const (
	rejoinPoll  = time.Second
	rejoinPause = 10 * time.Second // after a failure
)

var errNoSwarm = errors.New("this node is not part of a swarm")

// join adds one of the networks of a to a container that runs.
func (s *containerServer) join(ctx context.Context, a state.AttachedContainer, n state.AttachedNetwork) error {
	a.Joins = true
	a.Sandbox = attachedSandbox + state.NewID()
	a.Networks = []state.AttachedNetwork{n}
	a.Ports, a.PublishAt = nil, nil
	m, _ := s.member()
	if m.Attacher == nil {
		return errNoSwarm
	}
	_, err := m.Attacher.Attach(ctx, a)
	return err
}

// provider returns the task that connects container id to a network. started is the container's start time, which tells
// its runs apart; "" matches any run.
func (s *containerServer) provider(id, started, networkID string) (state.AssignedTask, bool) {
	for _, t := range s.node.Assignments().Tasks {
		of, joins := state.AttachedTo(&t.Spec)
		_, inNetwork := control.Attachment(&t.Task, networkID)
		live := !state.Terminal(t.Task.Status.State) && t.Task.DesiredState == swarm.TaskStateRunning
		if of != id || !inNetwork || !live {
			continue
		}
		if !joins || started == "" || t.Spec.ContainerSpec.Labels[state.LabelStarted] == started {
			return t, true
		}
	}
	return state.AssignedTask{}, false
}

// rejoin connects a running container to each of its networks that no task provides.
func (s *containerServer) rejoin(ctx context.Context, id string) (err error) {
	if err := s.connections.lock(ctx); err != nil {
		return err
	}
	defer s.connections.unlock()
	c, a, ok := s.attachedContainer(ctx, map[string]string{"id": id})
	if !ok || !c.State.Running || c.State.Restarting {
		return nil
	}
	if made := c.Config.Labels[state.LabelSwarm]; made != "" && made != s.attachedLabels()[state.LabelSwarm] {
		return nil // its networks are those of a swarm that the node has left
	}
	for _, n := range a.Networks {
		if _, ok := s.provider(id, a.Started, n.ID); !ok {
			if failed := s.join(ctx, a, n); failed != nil {
				err = errors.Join(err, fmt.Errorf("connect container %s to network %s: %w", a.Name, n.Name, failed))
			}
		}
	}
	return err
}

// keepJoined calls rejoin for the containers that lack a network, until ctx ends.
func (s *containerServer) keepJoined(ctx context.Context) {
	failed, gone := map[string]time.Time{}, map[string]bool{}
	for range ctxtime.AlignedTicks(ctx, rejoinPoll) {
		for id, c := range s.connections.connected() {
			lacks := false
			for _, n := range c.Attached.Networks {
				_, ok := s.provider(id, "", n.ID)
				lacks = lacks || !ok
			}
			if !lacks || time.Since(failed[id]) < rejoinPause || s.node.Status().State != swarm.LocalNodeStateActive {
				continue
			}
			gone[id] = gone[id] || s.engine.containerGone(ctx)(id)
			if gone[id] {
				continue
			}
			err := s.rejoin(ctx, id)
			if err == nil || ctx.Err() != nil {
				delete(failed, id)
				continue
			}
			if failed[id].IsZero() {
				s.log.Warn("a container lacks a network", "err", err)
			}
			failed[id] = time.Now()
		}
	}
}
