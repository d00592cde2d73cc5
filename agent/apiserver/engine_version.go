package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/versions"
	"github.com/gorilla/mux"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/node/listen"
)

// Clients rely on the API version of the socket, which is often newer than the engine's. Options that an older engine
// would silently ignore are rejected, as the client itself would have done. Where an older engine behaves differently,
// the request is translated.

// multipleNetworksVersion is the API version that allows creating a container in several networks, takes its MAC
// addresses from them, and always checks whether the name of a new network is taken.
const multipleNetworksVersion = "1.44"

// versionedOption is an option that needs an API version.
type versionedOption struct{ name, since string }

// podmanSince has the releases of Podman that apply an option, although they announce an API version without it. They
// also report their own annotations, which a tool that replaces a container sends back.
var podmanSince = map[string]string{"--annotation": "5.1"}

// checkOptions rejects options that the client's API version has and the engine's does not.
func (e *engine) checkOptions(ctx context.Context, version string, used []versionedOption) error {
	if len(used) == 0 {
		return nil
	}
	p, err := e.ping(ctx)
	if err != nil {
		return err
	}
	for _, o := range used {
		release, listed := podmanSince[o.name]
		podmanApplies := listed && versions.GreaterThanOrEqualTo(p.podman, release)
		if engineLacks(p, version, o.since) && !podmanApplies {
			return apierr.Invalid("%q requires API version %s, but the Docker daemon API version is %s",
				o.name, o.since, p.version)
		}
	}
	return nil
}

// engineLacks reports whether the engine lacks a feature of an API version that the client relies on.
func engineLacks(p pingResult, client, since string) bool {
	return versions.LessThan(p.version, since) && !versions.LessThan(cmp.Or(client, MaxVersion), since)
}

// versionedParameters are the query parameters that need an API version, by method and path.
var versionedParameters = []struct {
	method, path, parameter string
	versionedOption
}{
	{http.MethodPost, "/containers/{id}/stop", "signal", versionedOption{"--signal", "1.42"}},
	{http.MethodPost, "/containers/{id}/restart", "signal", versionedOption{"--signal", "1.42"}},
	{http.MethodPost, "/images/{name...}/push", "platform", versionedOption{"--platform", "1.46"}},
	{http.MethodGet, "/images/{name...}/history", "platform", versionedOption{"--platform", "1.48"}},
	{http.MethodGet, "/images/{name...}/get", "platform", versionedOption{"--platform", "1.48"}},
	{http.MethodGet, "/images/get", "platform", versionedOption{"--platform", "1.48"}},
	{http.MethodPost, "/images/load", "platform", versionedOption{"--platform", "1.48"}},
	{http.MethodGet, "/images/{name...}/json", "platform", versionedOption{"--platform", "1.49"}},
	{http.MethodDelete, "/images/{name...}", "platforms", versionedOption{"--platform", "1.50"}},
}

func usedParameters(method, path string, q url.Values) []versionedOption {
	var used []versionedOption
	request := &http.Request{Method: method, URL: &url.URL{Path: path}}
	for _, p := range versionedParameters {
		if q.Get(p.parameter) != "" && pattern(p.method, p.path).Match(request, &mux.RouteMatch{}) {
			used = append(used, p.versionedOption)
		}
	}
	return used
}

// containerOptions returns the options of a create request that need an API version.
func containerOptions(r *container.CreateRequest) []versionedOption {
	var used []versionedOption
	add := func(is bool, name, since string) {
		if is {
			used = append(used, versionedOption{name, since})
		}
	}
	if r.Config != nil && r.Healthcheck != nil {
		add(r.Healthcheck.StartInterval != 0, "--health-start-interval", "1.44")
	}
	if r.HostConfig != nil {
		add(len(r.HostConfig.Annotations) > 0, "--annotation", "1.43")
		for _, m := range r.HostConfig.Mounts {
			add(m.Type == mount.TypeImage, "--mount type=image", "1.48")
			if o := m.BindOptions; o != nil {
				add(o.CreateMountpoint, "--mount bind-create-src", "1.42")
				add(o.ReadOnlyForceRecursive, "--mount bind-recursive=readonly", "1.44")
			}
			add(m.VolumeOptions != nil && m.VolumeOptions.Subpath != "", "--mount volume-subpath", "1.45")
			add(m.TmpfsOptions != nil && len(m.TmpfsOptions.Options) > 0, "--mount tmpfs-options", "1.46")
		}
	}
	if r.NetworkingConfig != nil {
		for _, e := range r.NetworkingConfig.EndpointsConfig {
			add(e != nil && e.GwPriority != 0, "--network gw-priority", "1.48")
		}
	}
	return used
}

// createEngineContainer has the engine create a container in its own networks.
func (e *engine) createEngineContainer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string, req *container.CreateRequest,
) error {
	p, err := e.ping(ctx)
	if err != nil {
		return err
	}
	if req.NetworkingConfig == nil || !engineLacks(p, vars["version"], multipleNetworksVersion) {
		return e.proxy(ctx, w, r, vars)
	}
	first, later := splitEndpoints(req)
	if err := changeBody(r, func(o jsonObject) error {
		for _, e := range first {
			if e != nil && e.MacAddress != "" {
				takeKey(o, "MacAddress")
				if err := o.set("MacAddress", e.MacAddress); err != nil {
					return err
				}
			}
		}
		takeKey(o, "NetworkingConfig")
		return o.set("NetworkingConfig", network.NetworkingConfig{EndpointsConfig: first})
	}); err != nil {
		return err
	}
	if len(later) == 0 {
		return e.proxy(ctx, w, r, vars)
	}
	made := &listen.Buffer{}
	if err := e.proxy(ctx, made, r, vars); err != nil {
		return err
	}
	if made.Code == http.StatusCreated {
		if err := e.connectNetworks(ctx, vars, made.Bytes(), later); err != nil {
			return err
		}
	}
	return made.CopyTo(w)
}

// splitEndpoints chooses the network in which an older engine creates a container. It is connected to the others later.
func splitEndpoints(r *container.CreateRequest) (first, later map[string]*network.EndpointSettings) {
	all := r.NetworkingConfig.EndpointsConfig
	if len(all) == 0 {
		return all, nil
	}
	names := slices.Sorted(maps.Keys(all))
	main := names[0]
	if r.HostConfig != nil && all[string(r.HostConfig.NetworkMode)] != nil {
		main = string(r.HostConfig.NetworkMode)
	}
	later = map[string]*network.EndpointSettings{}
	for name, e := range all {
		if name != main {
			later[name] = e
		}
	}
	return map[string]*network.EndpointSettings{main: all[main]}, later
}

// connectNetworks connects a new container to the other networks. If that fails, it removes the container.
func (e *engine) connectNetworks(
	ctx context.Context, vars map[string]string, made []byte, later map[string]*network.EndpointSettings,
) error {
	var c container.CreateResponse
	if err := json.Unmarshal(made, &c); err != nil {
		return err
	}
	for name, endpoint := range later {
		body, err := json.Marshal(network.ConnectOptions{Container: c.ID, EndpointConfig: endpoint})
		if err != nil {
			return err
		}
		err = e.command(ctx, vars, http.MethodPost, "/networks/"+url.PathEscape(name)+"/connect", nil, body)
		if err != nil {
			_ = e.removeContainer(context.WithoutCancel(ctx), vars, c.ID)
			return err
		}
	}
	return nil
}

// createEngineNetwork has the engine create a network of its own. An older engine creates a second network of the same
// name, unless the request has CheckDuplicate.
func (e *engine) createEngineNetwork(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string, req *network.CreateRequest,
) error {
	p, err := e.ping(ctx)
	if err != nil {
		return err
	}
	if req.EnableIPv4 != nil && !*req.EnableIPv4 {
		if err := e.checkOptions(ctx, vars["version"], []versionedOption{{"--ipv4", "1.48"}}); err != nil {
			return err
		}
	}
	if engineLacks(p, vars["version"], multipleNetworksVersion) {
		if err := changeBody(r, func(o jsonObject) error {
			takeKey(o, "CheckDuplicate")
			return o.set("CheckDuplicate", true)
		}); err != nil {
			return err
		}
	}
	made := &listen.Buffer{}
	if err := e.proxy(ctx, made, r, vars); err != nil {
		return err
	}
	if req.Driver != "" && e.rejectGlobalNetwork(ctx, made) {
		return apierr.NotSupported("the network driver %q is not supported in swarm mode: use overlay", req.Driver)
	}
	return made.CopyTo(w)
}

// rejectGlobalNetwork reports whether made, the engine's response to creating a network, shows that the driver needs
// the engine's own swarm mode. Docker 29 creates such a network anyway, so it is removed again.
func (e *engine) rejectGlobalNetwork(ctx context.Context, made *listen.Buffer) bool {
	switch made.Code {
	case http.StatusServiceUnavailable:
		return true
	case http.StatusInternalServerError: // Docker 20.10 gives it the status of any failure, so only the text tells
		return strings.Contains(made.String(), "not a swarm manager")
	case http.StatusCreated:
		return e.removeGlobalNetwork(ctx, made.Bytes())
	}
	return false
}

// removeGlobalNetwork removes a network that the engine has just created if its driver has global scope, and reports
// whether it removed it. The other nodes would know nothing of the network, and the engine does not reveal a driver's
// scope in advance.
func (e *engine) removeGlobalNetwork(ctx context.Context, made []byte) bool {
	ctx = context.WithoutCancel(ctx)
	var n struct{ ID, Scope string }
	if json.Unmarshal(made, &n) != nil {
		return false
	}
	path := "/networks/" + url.PathEscape(n.ID)
	return e.query(ctx, "", http.MethodGet, path, nil, &n) == nil && n.Scope == "global" &&
		e.query(ctx, "", http.MethodDelete, path, nil, nil) == nil
}
