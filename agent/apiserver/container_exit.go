package apiserver

import (
	"context"
	"net/http"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// exitTimeout limits how long the swarm may take to notice the end of a container.
const exitTimeout = 10 * time.Second

// awaitExits waits until the swarm has released the networks of this node's attached containers (`docker run
// --network`) that have exited. Clients expect that, because Docker's engine releases networks and ports before it
// reports an exit.
func (s *containerServer) awaitExits(ctx context.Context, vars map[string]string) {
	c, ok := s.node.Cluster()
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	v, w := c.Store().ViewAndWatch()
	defer w.Close()
	var ended []string
	for _, t := range v.TasksByNode(s.node.Status().NodeID) {
		if t.Single() && control.HoldsNetworks(t) && s.hasExited(ctx, vars, v, t) {
			ended = append(ended, t.ID)
		}
	}
	for _, id := range ended {
		for t := v.Task(id); t != nil && control.HoldsNetworks(t); t = v.Task(id) {
			commits, err := w.Next(ctx)
			if err != nil {
				return // then the response says what is in use
			}
			v = commits[len(commits)-1].View
		}
	}
}

// afterExits wraps a handler so that awaitExits runs first, but only on the node that the client called: no other node
// knows that node's containers.
func (s *containerServer) afterExits(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if !isForwarded(ctx) {
			s.awaitExits(ctx, vars)
		}
		return next(ctx, w, r, vars)
	}
}

// hasExited reports whether the container of an attachment task has exited, according to the engine.
func (s *containerServer) hasExited(ctx context.Context, vars map[string]string, v state.View, t *state.Task) bool {
	r := v.Revision(t.ServiceID, t.SpecVersion)
	if r == nil || r.Spec.NetworkAttachmentSpec == nil || t.Status.State != swarm.TaskStateRunning {
		return false
	}
	var c runningContainer
	id, _ := state.AttachedTo(&r.Spec)
	if err := s.engine.container(ctx, vars["version"], id, &c); err != nil {
		return isMissing(err)
	}
	return !c.State.Running
}
