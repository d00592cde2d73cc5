package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// swarmTaskLabel is on the container of each task, in Docker's swarms, too.
	swarmTaskLabel = "com.docker.swarm.task.id"
	// maxContainerList limits the size of the engine's response.
	maxContainerList = 256 << 20
)

// containerServer serves the routes about containers, to which it adds the swarm's networks. Its measure may
// be nil: see Config.Usage.
type containerServer struct {
	node    control.LocalNode
	member  func() (Member, bool)
	measure func(pid int) (*container.StatsResponse, error)
	backend *control.Backend
	engine  *engine
	log     *slog.Logger
	// publish sends an event to the node's clients.
	publish func(events.Message)

	connections *connections
	exposed     exposedPorts
	// restartsUntil is the deadline until which container listings wait for containers that restart with the node.
	restartsUntil time.Time
}

// includesSandboxes reports whether a filter asks for meshswarm's own containers, which are hidden otherwise.
func includesSandboxes(f filters.Args) bool {
	return slices.ContainsFunc(f.Get("label"), func(l string) bool { return strings.HasPrefix(l, state.LabelPrefix) })
}

// listContainers returns the engine's list without sandboxes, unless a label filter on meshswarm.* asks for them.
func (s *containerServer) listContainers(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	q := r.URL.Query()
	f, err := filters.FromJSON(q.Get("filters"))
	if err != nil {
		return err
	}
	if includesSandboxes(f) {
		return s.engine.proxy(ctx, w, r, vars)
	}
	s.awaitRestarts(ctx)
	limit, err := strconv.Atoi(q.Get("limit"))
	if q.Get("limit") != "" && err != nil {
		return apierr.Invalid("invalid limit %q: %w", q.Get("limit"), err)
	}
	wanted, rest, err := splitFilters(f)
	if err != nil {
		return err
	}
	if wanted != nil {
		text, err := filters.ToJSON(rest)
		if err != nil {
			return err
		}
		q.Set("filters", text)
	}
	if limit > 0 { // the engine would count sandboxes; with a limit it lists all containers
		q.Del("limit")
		q.Set("all", "1")
	}
	v, err := s.engine.negotiate(ctx, vars["version"])
	if err != nil {
		return err
	}
	resp, err := s.engine.do(ctx, http.MethodGet, "/v"+v+"/containers/json", q, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	w.Header().Set("Content-Type", "application/json")
	if resp.StatusCode != http.StatusOK {
		copyResponse(w, resp)
		return nil
	}
	known := s.containerView()
	show := func(raw json.RawMessage) (json.RawMessage, error) {
		return s.showContainer(ctx, known, raw, wanted)
	}
	if err := copyContainers(w, io.LimitReader(resp.Body, maxContainerList), limit, show); err != nil {
		s.log.Debug("container list cut off", "err", err)
		panic(http.ErrAbortHandler) // the status is already sent: a broken connection informs the client
	}
	return nil
}

// containerSummary has the needed fields of a container in a list.
type containerSummary struct {
	ID              string `json:"Id"`
	ImageID, State  string
	Labels          map[string]string
	Ports           []container.Port
	NetworkSettings struct {
		Networks map[string]struct{ NetworkID string }
	}
}

// showContainer completes a container in a list; it returns nil for a hidden one.
func (s *containerServer) showContainer(
	ctx context.Context, known *containerView, raw json.RawMessage, wanted func(*containerSummary) bool,
) (json.RawMessage, error) {
	var c containerSummary
	if err := json.Unmarshal(raw, &c); err != nil {
		return nil, fmt.Errorf("decode container: %w", err)
	}
	if c.Labels[state.LabelSandbox] != "" {
		return nil, nil
	}
	running := c.State == container.StateRunning || c.State == container.StatePaused
	if f := known.container(c.ID, c.Labels, running); f != nil {
		o := jsonObject{}
		if err := json.Unmarshal(raw, &o); err != nil {
			return nil, fmt.Errorf("decode container: %w", err)
		}
		var exposed nat.PortSet
		if running && !f.engineNetwork {
			exposed = s.exposed.of(ctx, s.engine, c.ImageID)
		}
		if err := f.summary(o, running, exposed); err != nil {
			return nil, err
		}
		var err error
		if raw, err = json.Marshal(o); err != nil {
			return nil, err
		}
		c = containerSummary{}
		if err := json.Unmarshal(raw, &c); err != nil {
			return nil, fmt.Errorf("decode container: %w", err)
		}
	}
	if wanted != nil && !wanted(&c) {
		return nil, nil
	}
	return raw, nil
}

// splitFilters separates the filters that the engine cannot apply to the swarm's containers: those about networks,
// ports and tasks. wanted is nil if there are none.
func splitFilters(f filters.Args) (wanted func(*containerSummary) bool, rest filters.Args, err error) {
	isTask, err := f.GetBoolOrDefault("is-task", false)
	if err != nil {
		return nil, f, err
	}
	published, exposed := map[string]bool{}, map[string]bool{}
	for key, into := range map[string]map[string]bool{"publish": published, "expose": exposed} {
		for _, value := range f.Get(key) {
			if strings.Contains(value, ":") {
				return nil, f, apierr.Invalid("filter for '%s' should not contain ':': %s", key, value)
			}
			proto, ports := nat.SplitProtoPort(value)
			first, last, err := nat.ParsePortRange(ports)
			if err != nil {
				return nil, f, apierr.Invalid("error while looking up for %s %s: %w", key, value, err)
			}
			for p := first; p <= last; p++ {
				into[fmt.Sprintf("%d/%s", p, proto)] = true
			}
		}
	}
	byTask, networks := f.Contains("is-task"), f.Get("network")
	byPort := len(published)+len(exposed) > 0
	if !byTask && !byPort && len(networks) == 0 {
		return nil, f, nil
	}
	rest = f.Clone()
	for _, key := range []string{"is-task", "publish", "expose", "network"} {
		for _, value := range f.Get(key) {
			rest.Del(key, value)
		}
	}
	isWantedPort := func(p container.Port) bool {
		return published[fmt.Sprintf("%d/%s", p.PublicPort, p.Type)] ||
			exposed[fmt.Sprintf("%d/%s", p.PrivatePort, p.Type)]
	}
	return func(c *containerSummary) bool {
		_, task := c.Labels[swarmTaskLabel]
		if byTask && task != isTask {
			return false
		}
		if len(networks) > 0 && !slices.ContainsFunc(networks, c.in) {
			return false
		}
		return !byPort || slices.ContainsFunc(c.Ports, isWantedPort)
	}, rest, nil
}

// in reports whether a container is in the network with this name, or with an ID that starts with term.
func (c *containerSummary) in(term string) bool {
	for name, n := range c.NetworkSettings.Networks {
		if name == term || (n.NetworkID != "" && strings.HasPrefix(n.NetworkID, term)) {
			return true
		}
	}
	return false
}

// exposedPorts caches which ports images expose, because the engine's list of containers does not have them.
type exposedPorts struct {
	mu      sync.Mutex
	byImage map[string]nat.PortSet
}

const maxImages = 1000

func (e *exposedPorts) of(ctx context.Context, eng *engine, image string) nat.PortSet {
	e.mu.Lock()
	ports, ok := e.byImage[image]
	e.mu.Unlock()
	if ok || image == "" {
		return ports
	}
	ports = e.read(ctx, eng, image)
	if ports == nil {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byImage == nil || len(e.byImage) >= maxImages {
		e.byImage = map[string]nat.PortSet{}
	}
	e.byImage[image] = ports
	return ports
}

// read asks the engine which ports an image exposes. It returns nil if the image is missing or the engine is down.
func (*exposedPorts) read(ctx context.Context, eng *engine, image string) nat.PortSet {
	var found struct {
		Config struct{ ExposedPorts nat.PortSet }
	}
	if err := eng.query(ctx, "", http.MethodGet, "/images/"+image+"/json", nil, &found); err != nil {
		return nil
	}
	ports := nat.PortSet{}
	maps.Copy(ports, found.Config.ExposedPorts)
	return ports
}

// copyContainers streams a JSON list of containers, one at a time, after show has changed each. It copies at most limit
// of them if limit > 0.
func copyContainers(w io.Writer, r io.Reader, limit int, show func(json.RawMessage) (json.RawMessage, error)) error {
	dec := json.NewDecoder(r)
	first, err := dec.Token()
	if err != nil {
		return fmt.Errorf("read the container list: %w", err)
	}
	if first != json.Delim('[') {
		return errors.New("container list does not start with a list")
	}
	if _, err := io.WriteString(w, "["); err != nil {
		return err
	}
	written := 0
	for dec.More() {
		var raw json.RawMessage
		if err := dec.Decode(&raw); err != nil {
			return fmt.Errorf("decode container: %w", err)
		}
		if limit > 0 && written == limit {
			continue
		}
		raw, err := show(raw)
		if err != nil {
			return err
		}
		if raw == nil {
			continue
		}
		if written > 0 {
			raw = append([]byte(","), raw...)
		}
		if _, err := w.Write(raw); err != nil {
			return err
		}
		written++
	}
	if _, err := dec.Token(); err != nil {
		return fmt.Errorf("container list does not end: %w", err)
	}
	_, err = io.WriteString(w, "]\n")
	return err
}

// inspectContainer shows a container in the swarm's networks as if the engine knew these networks.
func (s *containerServer) inspectContainer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	raw := jsonObject{}
	path := "/containers/" + url.PathEscape(vars["id"]) + "/json"
	if err := s.engine.doJSON(ctx, vars["version"], http.MethodGet, path, r.URL.Query(), &raw); err != nil {
		return err
	}
	var c runningContainer
	for key, part := range map[string]any{"Id": &c.ID, "Config": &c.Config, "State": &c.State} {
		if len(raw[key]) > 0 {
			if err := json.Unmarshal(raw[key], part); err != nil {
				return fmt.Errorf("decode the engine's answer: %w", err)
			}
		}
	}
	if f := s.containerView().container(c.ID, c.Config.Labels, c.State.Running); f != nil {
		s.addLocalEndpoints(ctx, f, c.State.Running)
		if err := f.inspect(raw); err != nil {
			return err
		}
	}
	if s.engine.isPodman(ctx) {
		if err := unsetSwappiness(raw); err != nil {
			return err
		}
	}
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(raw)
}

// resolveHostname replaces a task's host name in the path by the ID of its container. In Docker, the host name is the
// start of the container's ID, and programs use it to inspect their own container.
func (s *containerServer) resolveHostname(r *http.Request, path string) (*http.Request, string) {
	segs := segments(path)
	m, _ := s.member()
	mayBeHostname := segs[0] == "containers" && len(segs) >= 2 && len(segs[1]) == hostnameLen
	if m.Dialer == nil || !mayBeHostname {
		return r, path
	}

	task := taskWithHostname(s.node.Assignments().Tasks, segs[1])
	if task == "" {
		return r, path
	}
	id, err := m.Dialer.TaskContainer(r.Context(), task)
	if err != nil {
		return r, path // the engine reports that it does not know the name
	}

	prefix := strings.TrimSuffix(r.URL.Path, path)
	segs[1] = id
	path = "/" + strings.Join(segs, "/")
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = prefix+path, ""
	return r, path
}

// hostnameLen is the length of a task's default host name. Docker uses a prefix of the container's ID of the same
// length.
const hostnameLen = 12

// Attacher connects containers of `docker run --network` to the swarm's networks.
type Attacher interface {
	// Labels returns the labels that such a container must have: its swarm and its node.
	Labels() map[string]string
	// Attachable lists the attachable networks, including those that this node does not carry.
	Attachable(ctx context.Context) ([]state.AssignedNetwork, error)
	// PodmanNetwork returns the network mode and the bind mounts with which a new container of Podman starts in the
	// sandboxes of this name. readOnly applies to the mounts.
	PodmanNetwork(ctx context.Context, sandbox string, readOnly bool) (_ container.NetworkMode, binds []string, _ error)
	// Attach connects a container. When it returns, a container named a.Sandbox runs, whose network namespace the
	// attached one joins when it starts. The connection ends with that sandbox. detach ends it earlier, if the
	// container does not start.
	Attach(ctx context.Context, a state.AttachedContainer) (detach func(), err error)
	// Disconnect removes a network from the container that task t connects to the swarm.
	Disconnect(ctx context.Context, t state.AssignedTask, networkID string) error
}
