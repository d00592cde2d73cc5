package apiserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// A container that a user runs in networks of the swarm (`docker run --network`) is created so that it joins the
// network namespace of a sandbox each time it starts. A label of the container holds what the sandbox needs to know,
// until its networks are changed (network_connect.go).
const (
	attachedSandbox = "meshswarm-attached-"
	maxAttached     = 64
)

// containerRequest has the fields of a create request that concern networks.
type containerRequest struct {
	Hostname, Domainname string
	MacAddress, Image    string
	ExposedPorts         nat.PortSet
	HostConfig           struct {
		NetworkMode                string
		PortBindings               nat.PortMap
		PublishAllPorts            bool
		DNS, DNSOptions, DNSSearch []string
		ExtraHosts, Links          []string
		Sysctls                    map[string]string
	}
	NetworkingConfig struct {
		EndpointsConfig map[string]*network.EndpointSettings
	}
}

// networks returns the names of the requested networks: builtin ones, which every engine has, and others.
func (r *containerRequest) networks() (builtin, others []string) {
	names := slices.Collect(maps.Keys(r.NetworkingConfig.EndpointsConfig))
	if m := r.HostConfig.NetworkMode; m != "" && !strings.Contains(m, ":") && !slices.Contains(names, m) {
		names = append(names, m)
	}
	slices.Sort(names)
	for _, n := range names {
		switch {
		case n == "default":
		case validate.PredefinedNetwork(n):
			builtin = append(builtin, n)
		default:
			others = append(others, n)
		}
	}
	return builtin, others
}

// createContainer asks the engine to create a container. If the request names networks of the swarm, it is rewritten so
// that the container joins a sandbox.
func (s *containerServer) createContainer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	var (
		req   containerRequest
		whole container.CreateRequest
	)
	if err := errors.Join(peek(r, &req), peek(r, &whole)); err != nil {
		return err
	}
	if err := s.engine.checkOptions(ctx, vars["version"], containerOptions(&whole)); err != nil {
		return err
	}
	if err := validate.ContainerRuntime(&whole); err != nil {
		return err
	}
	builtin, names := req.networks()
	if len(names) == 0 {
		return s.engine.createEngineContainer(ctx, w, r, vars, &whole)
	}
	found, others, err := s.swarmNetworks(ctx, names)
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return s.engine.createEngineContainer(ctx, w, r, vars, &whole)
	}
	a, err := s.attached(ctx, &req, found, append(builtin, others...))
	if err != nil {
		return err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	if s.engine.isPodman(ctx) {
		body, err = s.joinInPodman(ctx, body, &whole, a)
	} else {
		body, err = joinSandbox(body, a, s.attachedLabels())
	}
	if err != nil {
		return err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.ContentLength = int64(len(body))
	return s.engine.proxy(ctx, w, r, vars)
}

// swarmNetworks finds the networks of the swarm among names. The others are the engine's, or do not exist.
func (s *containerServer) swarmNetworks(
	ctx context.Context, names []string,
) (found []state.AssignedNetwork, others []string, err error) {
	known := s.backend.Networks()
	m, _ := s.member()
	attaches := m.Attacher != nil && s.node.Status().State == swarm.LocalNodeStateActive
	var all []state.AssignedNetwork // fetched once
	asked := false
	for _, name := range names {
		i := slices.IndexFunc(known, func(n network.Inspect) bool { return n.Name == name || n.ID == name })
		if i >= 0 && (!known[i].Attachable || m.Attacher == nil) {
			return nil, nil, apierr.Forbidden("could not attach to network %s: it is not manually attachable: create "+
				"it with --attachable, or run a service", known[i].Name)
		}
		if i < 0 && (!attaches || s.engine.hasNetwork(name)) {
			others = append(others, name)
			continue
		}
		if !asked {
			asked = true
			if all, err = m.Attacher.Attachable(ctx); err != nil {
				if i < 0 {
					others = append(others, name) // the engine reports that it does not exist
					continue
				}
				return nil, nil, apierr.Unavailable("ask the managers for network %s: %w", name, err)
			}
		}
		j := slices.IndexFunc(all, func(n state.AssignedNetwork) bool { return n.Name == name || n.ID == name })
		if i >= 0 && j < 0 {
			return nil, nil, apierr.Unavailable("network %s has no addresses yet: try again in a moment", name)
		}
		if j < 0 {
			others = append(others, name)
			continue
		}
		found = append(found, all[j])
	}
	return found, others, nil
}

// attached returns what the sandbox needs to know about a container. networks are the container's networks in the
// swarm, and local names its networks in the engine.
func (s *containerServer) attached(
	ctx context.Context, r *containerRequest, networks []state.AssignedNetwork, local []string,
) (state.AttachedContainer, error) {
	h, endpoints := r.HostConfig, r.NetworkingConfig.EndpointsConfig
	a := state.AttachedContainer{
		Sandbox:  attachedSandbox + state.NewID(),
		Hostname: r.Hostname,
		Hosts:    h.ExtraHosts,
		Sysctls:  map[string]string{},

		MachineClosed: true,
	}
	if r.Domainname != "" && r.Hostname != "" {
		a.Hostname = r.Hostname + "." + r.Domainname
	}
	if len(h.Links) > 0 {
		return a, apierr.NotSupported("--link does not work in a network of the swarm: containers find each other " +
			"there by name")
	}
	if r.MacAddress != "" {
		return a, apierr.NotSupported(textNoMAC)
	}
	if len(h.DNS)+len(h.DNSOptions)+len(h.DNSSearch) > 0 {
		a.DNS = &swarm.DNSConfig{Nameservers: h.DNS, Options: h.DNSOptions, Search: h.DNSSearch}
	}
	for k, v := range h.Sysctls {
		if strings.HasPrefix(k, "net.") {
			a.Sysctls[k] = v
		}
	}
	var err error
	if a.Ports, a.PublishAt, err = attachedPorts(s.bindings(ctx, r)); err != nil {
		return a, err
	}
	for _, n := range networks {
		place := state.AttachedNetwork{ID: n.ID, Name: n.Name}
		if err := addNetwork(&a, place, true, cmp.Or(endpoints[n.Name], endpoints[n.ID])); err != nil {
			return a, err
		}
	}
	for _, name := range local {
		place, err := s.engine.engineNetwork(ctx, name)
		if err == nil {
			err = addNetwork(&a, place, false, endpoints[name])
		}
		if err != nil {
			return a, err
		}
	}
	return a, nil
}

// bindings returns the ports to publish: with --publish-all, also those that the container or its image exposes.
func (s *containerServer) bindings(ctx context.Context, r *containerRequest) nat.PortMap {
	all := nat.PortMap{}
	maps.Copy(all, r.HostConfig.PortBindings)
	if r.HostConfig.PublishAllPorts {
		for _, exposed := range []nat.PortSet{r.ExposedPorts, s.exposed.read(ctx, s.engine, r.Image)} {
			for p := range exposed {
				if len(all[p]) == 0 {
					all[p] = []nat.PortBinding{{}}
				}
			}
		}
	}
	return all
}

// optionInterface is the option of an endpoint that names its device.
const optionInterface = "com.docker.network.endpoint.ifname"

// interfaceName matches the names that a sandbox accepts.
var interfaceName = lazyregexp.New(`^[a-z][a-z0-9]{0,14}$`)

// addNetwork adds a network of the swarm or of the engine to a container, with the settings of e, which may be nil. It
// copies a's slices and maps before changing them, because they may be shared.
func addNetwork(a *state.AttachedContainer, n state.AttachedNetwork, ofSwarm bool, e *network.EndpointSettings) error {
	e = cmp.Or(e, &network.EndpointSettings{})
	options := maps.Clone(e.DriverOpts)
	a.Interfaces = maps.Clone(a.Interfaces)
	delete(a.Interfaces, n.ID)
	if name, ok := options[optionInterface]; ok && ofSwarm {
		if !interfaceName.MatchString(name) || name == "lo" {
			return apierr.Invalid("network %s: the name of an interface has up to 15 small letters and digits, not %q",
				n.Name, name)
		}
		delete(options, optionInterface)
		a.Interfaces = validate.Labels(a.Interfaces)
		a.Interfaces[n.ID] = name
	}
	if err := checkEndpoint(n.Name, e, options); err != nil {
		return err
	}
	n.Aliases = e.Aliases
	if c := e.IPAMConfig; c != nil {
		for _, text := range []string{c.IPv4Address, c.IPv6Address} {
			if text == "" {
				continue
			}
			addr, err := netip.ParseAddr(text)
			if err != nil {
				return apierr.Invalid("invalid address %s in network %s", text, n.Name)
			}
			n.Addrs = append(n.Addrs, addr)
		}
	}
	switch {
	case len(a.Networks)+len(a.Local) >= maxAttached:
		return apierr.Invalid("a container may be in %d networks", maxAttached)
	case ofSwarm:
		a.Networks = append(slices.Clip(a.Networks), n)
	case n.Name == network.NetworkHost || n.Name == network.NetworkNone:
		return apierr.Invalid("a container cannot be in the network %s and in a network of the swarm at once", n.Name)
	default:
		a.Local = append(slices.Clip(a.Local), n)
	}
	return nil
}

// checkEndpoint rejects settings that a container in a network of the swarm cannot have.
func checkEndpoint(name string, e *network.EndpointSettings, options map[string]string) error {
	switch {
	case len(options) > 0:
		return apierr.NotSupported("network %s: options of the driver (%s) do not work in a network of the swarm",
			name, strings.Join(slices.Sorted(maps.Keys(options)), ", "))
	case len(e.Links) > 0:
		return apierr.NotSupported("network %s: links do not work in a network of the swarm: containers find each "+
			"other there by name", name)
	case e.IPAMConfig != nil && len(e.IPAMConfig.LinkLocalIPs) > 0:
		return apierr.NotSupported("network %s: --link-local-ip does not work in a network of the swarm", name)
	case e.GwPriority != 0:
		return apierr.NotSupported("network %s: gw-priority does not work in a network of the swarm: the first one "+
			"that is not internal leads outside", name)
	case e.MacAddress != "":
		return apierr.NotSupported(textNoMAC)
	}
	return nil
}

const textNoMAC = "--mac-address does not work in a network of the swarm: packets there have no hardware addresses"

// joinSandbox changes a create request: the container joins the sandbox's network namespace, and the sandbox gets the
// settings that belong there. Fields that this function does not know stay as they are.
func joinSandbox(body []byte, a state.AttachedContainer, labels map[string]string) ([]byte, error) {
	note, err := json.Marshal(a)
	if err != nil {
		return nil, err
	}
	var request, host map[string]json.RawMessage
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, apierr.Invalid("read the request: %w", err)
	}
	if err := json.Unmarshal(takeKey(request, "HostConfig"), &host); err != nil {
		return nil, apierr.Invalid("read the request's HostConfig: %w", err)
	}
	all := map[string]string{}
	if err := json.Unmarshal(takeKey(request, "Labels"), &all); err != nil {
		return nil, apierr.Invalid("read the request's Labels: %w", err)
	}
	if all == nil {
		all = map[string]string{}
	}
	maps.Copy(all, labels)
	all[state.LabelAttached] = string(note)
	for _, k := range []string{
		"Hostname", "Domainname", "MacAddress", "ExposedPorts", "NetworkingConfig", "NetworkDisabled",
	} {
		takeKey(request, k)
	}
	if host == nil {
		host = map[string]json.RawMessage{}
	}
	for _, k := range []string{
		"NetworkMode", "PortBindings", "PublishAllPorts", "Dns", "DnsOptions", "DnsSearch", "ExtraHosts", "Links",
	} {
		takeKey(host, k)
	}
	var sysctls map[string]string
	if err := json.Unmarshal(takeKey(host, "Sysctls"), &sysctls); err != nil {
		return nil, apierr.Invalid("read the request's Sysctls: %w", err)
	}
	for k := range a.Sysctls {
		delete(sysctls, k)
	}
	for k, v := range map[string]any{"NetworkMode": "container:" + a.Sandbox, "Sysctls": sysctls} {
		if host[k], err = json.Marshal(v); err != nil {
			return nil, err
		}
	}
	for k, v := range map[string]any{"HostConfig": host, "Labels": all} {
		if request[k], err = json.Marshal(v); err != nil {
			return nil, err
		}
	}
	return json.Marshal(request)
}
