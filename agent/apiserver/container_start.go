package apiserver

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// runningContainer has the needed fields of an existing container.
type runningContainer struct {
	ID, Name string
	State    struct {
		Running, Restarting bool
		StartedAt           string
		Pid                 int
	}
	Config     struct{ Labels map[string]string }
	HostConfig struct {
		AutoRemove    bool
		RestartPolicy container.RestartPolicy
	}
}

// hasNamespaces reports whether the container is running, or Podman has prepared its start.
func (c *runningContainer) hasNamespaces() bool { return c.State.Running || c.State.Pid != 0 }

// attaches reports whether the node attaches containers to the swarm's networks, now or once it is a member.
func (s *containerServer) attaches() bool {
	m, ok := s.member()
	return !ok || m.Attacher != nil
}

// attachedLabels returns Attacher.Labels; nil while the node is in no swarm.
func (s *containerServer) attachedLabels() map[string]string {
	if m, _ := s.member(); m.Attacher != nil {
		return m.Attacher.Labels()
	}
	return nil
}

// attachedContainer finds a container that is attached to the swarm's networks; false for all others.
func (s *containerServer) attachedContainer(
	ctx context.Context, vars map[string]string,
) (c runningContainer, a state.AttachedContainer, ok bool) {
	if !s.attaches() || s.engine.container(ctx, vars["version"], vars["id"], &c) != nil {
		return c, a, false // the engine reports what is wrong
	}
	now, ok := connectionOf(s.connections.connected(), c.ID, c.Config.Labels)
	if !ok {
		return c, a, false
	}
	if now.Swarm != "" && now.Swarm != s.attachedLabels()[state.LabelSwarm] {
		return c, a, false
	}
	return c, now.request(c.ID, c.Name, c.State.StartedAt), true
}

// request returns what the swarm needs to know to connect the container. started is the container's start time.
func (c connection) request(engineID, name, started string) state.AttachedContainer {
	a, id := c.Attached, cmp.Or(c.FirstID, engineID)
	id = id[:min(hostnameLen, len(id))]
	a.Container = engineID
	a.Name = strings.TrimPrefix(name, "/")
	a.Started = started
	a.Joins = c.Swarm != ""
	a.Hostname = cmp.Or(a.Hostname, id)
	// As with the engine's networks, the first characters of its ID are a name of the container, too.
	a.Networks = slices.Clone(a.Networks)
	for i := range a.Networks {
		a.Networks[i].Aliases = append(slices.Clip(a.Networks[i].Aliases), id)
	}
	return a
}

// startContainer starts a container. An attached one is connected to the swarm's networks first.
func (s *containerServer) startContainer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	c, a, ok := s.attachedContainer(ctx, vars)
	if !ok || c.State.Running {
		return s.engine.proxy(ctx, w, r, vars)
	}
	if a.Joins {
		err := s.engine.command(ctx, vars, http.MethodPost, "/containers/"+c.ID+"/start", r.URL.Query(), nil)
		if err == nil {
			_ = s.rejoin(ctx, c.ID) // it may have ended already; otherwise keepJoined tries again, and logs
			w.WriteHeader(http.StatusNoContent)
		}
		return err
	}
	if c.hasNamespaces() { // attachStreams has connected it
		return s.engine.proxy(ctx, w, r, vars)
	}
	return s.proxyInSandbox(ctx, w, r, vars, &c, a)
}

// proxyInSandbox gives a container a new sandbox, and passes on the request that makes the container enter it. If that
// fails, the sandbox ends again.
func (s *containerServer) proxyInSandbox(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
	c *runningContainer, a state.AttachedContainer,
) error {
	detach, err := func() {}, errNoSwarm
	if m, _ := s.member(); m.Attacher != nil {
		detach, err = m.Attacher.Attach(ctx, a)
	}
	if err != nil {
		if c.HostConfig.AutoRemove { // the docker command waits for its removal
			_ = s.engine.removeContainer(ctx, vars, c.ID)
		}
		return apierr.Conflict("container %s: %w", a.Name, err)
	}
	answer := &statusRecorder{ResponseWriter: w}
	err = s.engine.proxy(ctx, answer, r, vars)
	if err != nil || answer.code >= http.StatusBadRequest {
		detach()
	}
	return err
}

// removeContainer removes a container with its anonymous volumes, even if it runs.
func (e *engine) removeContainer(ctx context.Context, vars map[string]string, id string) error {
	query := url.Values{"force": {"1"}, "v": {"1"}}
	return e.command(ctx, vars, http.MethodDelete, "/containers/"+id, query, nil)
}

// restartContainer restarts a container. An attached one is stopped and started: if the engine restarted it, it would
// look for the sandbox of the last run.
func (s *containerServer) restartContainer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	c, _, ok := s.attachedContainer(ctx, vars)
	if !ok {
		return s.engine.proxy(ctx, w, r, vars)
	}
	if err := s.engine.command(ctx, vars, http.MethodPost, "/containers/"+c.ID+"/stop", r.URL.Query(),
		nil); err != nil {
		return err
	}
	start := r.Clone(ctx)
	start.URL.Path = strings.TrimSuffix(r.URL.Path, "/restart") + "/start"
	start.URL.RawPath = ""
	start.URL.RawQuery = ""
	return s.startContainer(ctx, w, start, vars)
}

const (
	// restartsTimeout is how long after the node's start a container listing may wait for containers to restart.
	restartsTimeout = 8 * time.Second
	restartsPoll    = 100 * time.Millisecond
)

// awaitRestarts waits until the attached containers that restart with the node are running. Clients expect that,
// because an engine restarts its own containers before it answers requests.
func (s *containerServer) awaitRestarts(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, s.restartsUntil)
	defer cancel()
	for ctx.Err() == nil && s.attaches() && s.restartPending(ctx) {
		_ = ctxtime.Sleep(ctx, restartsPoll) // the loop ends with ctx
	}
}

// restartPending reports whether an attached container of this node has exited, although its restart policy is always
// or unless-stopped.
func (s *containerServer) restartPending(ctx context.Context) bool {
	st := s.node.Status()
	if st.State == swarm.LocalNodeStateInactive || st.State == swarm.LocalNodeStateLocked {
		return false
	}
	f, err := filters.ToJSON(filters.NewArgs(filters.Arg("label", state.LabelAttached)))
	var list []containerSummary
	if err != nil || s.engine.query(ctx, "", http.MethodGet, "/containers/json",
		url.Values{"all": {"1"}, "filters": {f}}, &list) != nil {
		return false
	}
	return slices.ContainsFunc(list, func(found containerSummary) bool {
		ours := st.NodeID == "" || found.Labels[state.LabelNode] == st.NodeID
		if !ours || found.State != container.StateExited {
			return false
		}
		var c runningContainer
		if s.engine.container(ctx, "", found.ID, &c) != nil {
			return false
		}
		return c.HostConfig.RestartPolicy.IsAlways() || c.HostConfig.RestartPolicy.IsUnlessStopped()
	})
}
