package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// An attached container, which was created in a network of the swarm, starts in a new sandbox with all its networks
// each time. Any other container has a network namespace that the engine makes, and can join the swarm's networks only
// once it runs (container_join.go). So if it has never run, it is recreated as an attached container, and clients keep
// using its original ID (container_connections.go).

// connectTarget has the needed fields of a container whose networks change.
type connectTarget struct {
	ID, Name, Image string
	State           struct{ Status, StartedAt string }
	Config          jsonObject
	HostConfig      jsonObject
	Mounts          []container.MountPoint
	NetworkSettings struct {
		Networks map[string]*network.EndpointSettings
	}
}

// connectNetwork serves `network connect` and `network disconnect`. It leaves the request to the engine, unless the
// network is the swarm's or the container was created in a network of the swarm.
func (s *containerServer) connectNetwork(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if isForwarded(ctx) {
		return apierr.NoPage()
	}
	var req network.ConnectOptions
	if err := peek(r, &req); err != nil {
		return err
	}
	if err := s.connections.lock(ctx); err != nil {
		return err
	}
	defer s.connections.unlock()
	var (
		t      connectTarget
		labels map[string]string
	)
	if err := s.engine.container(ctx, vars["version"], s.connections.engineID(req.Container), &t); err != nil {
		if _, ofSwarm, _ := s.backend.Network(vars["id"], false); ofSwarm || !isMissing(err) {
			return err
		}
		return s.engine.proxy(ctx, w, r, vars) // by force, the engine disconnects a container that is gone
	}
	_ = json.Unmarshal(t.Config["Labels"], &labels) // it may have none
	c, attached := connectionOf(s.connections.connected(), t.ID, labels)
	if c.Swarm != "" && c.Swarm != s.attachedLabels()[state.LabelSwarm] {
		c, attached = connection{}, false // the node has left that swarm
	}
	leaves := strings.HasSuffix(r.URL.Path, "/disconnect")
	n, ofSwarm, err := s.connectedNetwork(ctx, vars, &c.Attached, leaves)
	createdInSandbox := attached && c.Swarm == ""
	engineDoesIt := !createdInSandbox && !ofSwarm
	switch {
	case engineDoesIt && (err == nil || isMissing(err)):
		return s.engine.proxy(ctx, w, r, vars)
	case err != nil:
		return err
	}
	t.Name = strings.TrimPrefix(t.Name, "/")
	if err := changeNetworks(&c.Attached, t.Name, n, ofSwarm, leaves, req.EndpointConfig); err != nil {
		return err
	}
	switch {
	case labels[state.LabelTask] != "":
		return apierr.Forbidden("container %s belongs to a service: use `service update --network-add`", t.Name)
	case !ofSwarm && !leaves && s.engine.isPodman(ctx):
		return errPodmanNetwork(n.Name)
	case !attached:
		var mode container.NetworkMode
		_ = json.Unmarshal(t.HostConfig["NetworkMode"], &mode)
		if mode.IsHost() || mode.IsContainer() {
			return apierr.Invalid("container sharing network namespace with another container or host cannot be " +
				"connected to any other network")
		}
		if !s.engine.isPodman(ctx) && s.engine.unused(ctx, vars, &t) { // see errPodmanNetwork
			return s.createAttached(context.WithoutCancel(ctx), vars, &t, c.Attached)
		}
		if err := s.engine.checkJoin(ctx, t.Name); err != nil && !leaves {
			return err
		}
		c.Swarm = s.attachedLabels()[state.LabelSwarm]
		_ = json.Unmarshal(t.Config["Hostname"], &c.Attached.Hostname)
	}
	ctx = context.WithoutCancel(ctx) // what has changed must be stored
	if t.State.Status == container.StateRunning || t.State.Status == container.StatePaused {
		if !ofSwarm {
			return apierr.Conflict("container %s was started in a network of the swarm, and gets the engine's "+
				"networks when it starts: stop it, change its networks, and start it again", t.Name)
		}
		if err := s.changeRunning(ctx, c.request(t.ID, t.Name, t.State.StartedAt), n, leaves); err != nil {
			return err
		}
		s.publishChange(cmp.Or(c.FirstID, t.ID), n, leaves)
	}
	return s.connections.storeConnection(t.ID, c, s.engine.containerGone(ctx))
}

// changeRunning connects a running container to the swarm's network n, which must be last in a.Networks. With leaves,
// it disconnects the container instead.
func (s *containerServer) changeRunning(
	ctx context.Context, a state.AttachedContainer, n state.AttachedNetwork, leaves bool,
) (err error) {
	m, _ := s.member()
	switch t, in := s.provider(a.Container, a.Started, n.ID); {
	case in && !leaves:
		return apierr.Conflict("%s is already attached to network %s", a.Name, n.Name)
	case in && m.Attacher != nil:
		err = m.Attacher.Disconnect(ctx, t, n.ID)
		ctx, cancel := context.WithTimeout(ctx, exitTimeout)
		defer cancel()
		for err == nil && in && ctxtime.Sleep(ctx, restartsPoll) == nil { // the next request must see the change
			_, in = s.provider(a.Container, a.Started, n.ID)
		}
	case !leaves:
		err = s.join(ctx, a, a.Networks[len(a.Networks)-1])
	}
	if err != nil {
		return apierr.Conflict("container %s: %w", a.Name, err)
	}
	return nil
}

// checkJoin returns an error if the engine's default runtime gives containers no network namespace, without which they
// cannot join a network after their start.
func (e *engine) checkJoin(ctx context.Context, name string) error {
	var info struct{ DefaultRuntime string }
	_ = e.query(ctx, "", http.MethodGet, "/info", nil, &info) // an engine that is away fails the join itself
	if (state.Runtime{Name: info.DefaultRuntime}).WithoutNamespaces() {
		return apierr.Conflict("container %s was created outside of the swarm's networks, and with the runtime %s it "+
			"cannot join one now: create it again with --network", name, info.DefaultRuntime)
	}
	return nil
}

func isMissing(err error) bool {
	var answered *engineError
	return errors.As(err, &answered) && answered.code == http.StatusNotFound
}

func (e *engine) containerGone(ctx context.Context) func(id string) bool {
	return func(id string) bool { return isMissing(e.container(ctx, "", id, &struct{}{})) }
}

// connectedNetwork finds the network of a request. A container can also leave one that has been removed.
func (s *containerServer) connectedNetwork(
	ctx context.Context, vars map[string]string, a *state.AttachedContainer, leaves bool,
) (n state.AttachedNetwork, ofSwarm bool, err error) {
	term := vars["id"]
	for i, n := range slices.Concat(a.Networks, a.Local) {
		if leaves && (n.Name == term || n.ID == term) {
			return n, i < len(a.Networks), nil
		}
	}
	if leaves && validate.PredefinedNetwork(term) { // tools leave bridge first, which the built-in engine does not have
		return state.AttachedNetwork{Name: term}, false, nil
	}
	if known, found, err := s.backend.Network(term, false); err != nil {
		return n, true, err
	} else if found {
		term = known.ID
	}
	found, _, err := s.swarmNetworks(ctx, []string{term})
	if err != nil {
		return n, true, err
	}
	if len(found) > 0 {
		return state.AttachedNetwork{ID: found[0].ID, Name: found[0].Name}, true, nil
	}
	n, err = s.engine.engineNetwork(ctx, term)
	return n, false, err
}

// engineNetwork finds a network of the engine.
func (e *engine) engineNetwork(ctx context.Context, term string) (state.AttachedNetwork, error) {
	var n struct{ ID, Name string }
	err := e.query(ctx, "", http.MethodGet, "/networks/"+url.PathEscape(term), nil, &n)
	return state.AttachedNetwork{ID: n.ID, Name: n.Name}, err
}

// changeNetworks adds a network to those of a container, or removes it. The texts of the errors are Docker's, by which
// tools recognize them. It copies a's slices before changing them, because they may be shared.
func changeNetworks(
	a *state.AttachedContainer, name string, n state.AttachedNetwork, ofSwarm, leaves bool, e *network.EndpointSettings,
) error {
	list := &a.Local
	if ofSwarm {
		list = &a.Networks
	}
	i := slices.IndexFunc(*list, func(o state.AttachedNetwork) bool { return o.Name == n.Name })
	switch {
	case leaves && i < 0:
		return fmt.Errorf("container %s is not connected to the network %s", name, n.Name)
	case leaves:
		*list = slices.Delete(slices.Clone(*list), i, i+1)
		return nil
	case i >= 0: // as in Docker, a container that does not run gets the new settings
		*list = slices.Delete(slices.Clone(*list), i, i+1)
	}
	return addNetwork(a, n, ofSwarm, e)
}

// createAttached replaces a container that has never run by an attached container, which keeps the engine's networks
// and gains the swarm's networks in added.
func (s *containerServer) createAttached(
	ctx context.Context, vars map[string]string, t *connectTarget, added state.AttachedContainer,
) error {
	body, c, err := s.attachedRequest(ctx, t, added)
	if err != nil {
		return err
	}
	var made container.CreateResponse
	if err := s.engine.send(ctx, vars["version"], http.MethodPost, "/containers/create", nil, body, &made); err != nil {
		return err
	}
	remove := func(id string) error { // without the volumes, which both have
		return s.engine.command(ctx, vars, http.MethodDelete, "/containers/"+id, nil, nil)
	}
	var next connectTarget
	err = s.engine.container(ctx, vars["version"], made.ID, &next)
	if err == nil && next.Image != t.Image {
		err = apierr.Conflict("the name of the image of container %s now means another one: create it again", t.Name)
	}
	if err == nil {
		err = remove(t.ID)
	}
	if err != nil {
		return errors.Join(err, remove(made.ID))
	}
	return errors.Join(s.connections.storeConnection(made.ID, c, s.engine.containerGone(ctx)),
		s.engine.command(ctx, vars, http.MethodPost, "/containers/"+made.ID+"/rename", url.Values{"name": {t.Name}},
			nil))
}

// unused reports whether a container can be recreated without loss: it has never started, and no file was changed.
func (e *engine) unused(ctx context.Context, vars map[string]string, t *connectTarget) bool {
	var changes []container.FilesystemChange
	return t.State.Status == container.StateCreated &&
		e.doJSON(ctx, vars["version"], http.MethodGet, "/containers/"+t.ID+"/changes", nil, &changes) == nil &&
		len(changes) == 0
}

// attachedRequest returns the request that creates a container again as an attached one, and its connection.
func (s *containerServer) attachedRequest(
	ctx context.Context, t *connectTarget, added state.AttachedContainer,
) (body []byte, c connection, err error) {
	if err := keepVolumes(t); err != nil {
		return nil, c, err
	}
	whole := maps.Clone(t.Config)
	var req containerRequest
	if err = whole.set("HostConfig", t.HostConfig); err == nil {
		if body, err = json.Marshal(whole); err == nil {
			err = json.Unmarshal(body, &req)
		}
	}
	if err != nil {
		return nil, c, fmt.Errorf("decode the engine's answer: %w", err)
	}
	req.NetworkingConfig.EndpointsConfig = t.NetworkSettings.Networks
	local := slices.DeleteFunc(slices.Sorted(maps.Keys(t.NetworkSettings.Networks)),
		func(name string) bool { return name == network.NetworkNone })
	c = connection{FirstID: t.ID, Mode: cmp.Or(req.HostConfig.NetworkMode, network.NetworkDefault)}
	if c.Attached, err = s.attached(ctx, &req, nil, local); err != nil {
		return nil, c, err
	}
	c.Attached.Networks, c.Attached.Interfaces = added.Networks, added.Interfaces
	body, err = joinSandbox(body, c.Attached, s.attachedLabels())
	return body, c, err
}

// keepVolumes puts the names of a container's anonymous volumes into its HostConfig. Files may have been copied there.
func keepVolumes(t *connectTarget) error {
	var (
		binds  []string
		mounts []mount.Mount
	)
	if err := errors.Join(json.Unmarshal(takeKey(t.HostConfig, "Binds"), &binds),
		json.Unmarshal(takeKey(t.HostConfig, "Mounts"), &mounts)); err != nil {
		return fmt.Errorf("decode the engine's answer: %w", err)
	}
	for _, m := range t.Mounts {
		if m.Type != mount.TypeVolume {
			continue
		}
		if i := slices.IndexFunc(mounts, func(o mount.Mount) bool { return o.Target == m.Destination }); i >= 0 {
			mounts[i].Source = m.Name
		} else if !slices.ContainsFunc(binds, func(b string) bool { return strings.HasPrefix(b, m.Name+":") }) {
			binds = slices.DeleteFunc(binds, func(b string) bool { return b == m.Destination })
			binds = append(binds, m.Name+":"+m.Destination+map[bool]string{false: ":ro"}[m.RW])
		}
	}
	return errors.Join(t.HostConfig.set("Binds", binds), t.HostConfig.set("Mounts", mounts))
}
