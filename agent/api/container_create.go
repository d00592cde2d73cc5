package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/raft/state"
)

// A container that a user runs in networks of the swarm (`docker run --network`) is created so that it joins the
// network namespace of a sandbox each time it starts. A label of the container holds what the sandbox needs to know, so
// there is no other record that could disagree with it.
const (
	attachedSandbox = "meshswarm-attached-"
	maxAttached     = 64
)

// containerRequest has the fields of a create request that concern networks.
type containerRequest struct {
	Hostname, Domainname string
	MacAddress           string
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
		case predefinedNetwork(n):
			builtin = append(builtin, n)
		default:
			others = append(others, n)
		}
	}
	return builtin, others
}

// createContainer has the engine create a container. If it is to be in networks of the swarm, it is created to join a
// sandbox.
func (s *Server) createContainer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	var (
		req   containerRequest
		whole container.CreateRequest
	)
	if err := errors.Join(peek(r, &req), peek(r, &whole)); err != nil {
		return err
	}
	if err := s.checkOptions(ctx, vars["version"], containerOptions(&whole)); err != nil {
		return err
	}
	if err := checkContainerRuntime(&whole); err != nil {
		return err
	}
	builtin, names := req.networks()
	if len(names) == 0 {
		return s.createEngineContainer(ctx, w, r, vars, &whole)
	}
	found, others, err := s.swarmNetworks(ctx, names)
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return s.createEngineContainer(ctx, w, r, vars, &whole)
	}
	if others = append(builtin, others...); len(others) > 0 {
		return notSupported("a container cannot be in the swarm network %s and in this node's own network %s at "+
			"once: use one of them, or a second swarm network", found[0].Name, others[0])
	}
	a, err := req.attached(found)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	if body, err = joinSandbox(body, a, s.cfg.Attacher.Labels()); err != nil {
		return err
	}
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return s.proxy(ctx, w, r, vars)
}

// swarmNetworks finds the networks of the swarm among names. The others are the engine's, or do not exist.
func (s *Server) swarmNetworks(
	ctx context.Context, names []string,
) (found []state.AssignedNetwork, others []string, err error) {
	known := s.backend.networks()
	attaches := s.cfg.Attacher != nil && s.backend.local.Status().State == swarm.LocalNodeStateActive
	var all []state.AssignedNetwork // fetched once
	asked := false
	for _, name := range names {
		i := slices.IndexFunc(known, func(n network.Inspect) bool { return n.Name == name || n.ID == name })
		if i >= 0 && (!known[i].Attachable || s.cfg.Attacher == nil) {
			return nil, nil, forbidden("could not attach to network %s: it is not manually attachable: create it "+
				"with --attachable, or run a service", known[i].Name)
		}
		if i < 0 && (!attaches || s.engine.hasNetwork(name)) {
			others = append(others, name)
			continue
		}
		if !asked {
			asked = true
			if all, err = s.cfg.Attacher.Attachable(ctx); err != nil {
				if i < 0 {
					others = append(others, name) // the engine reports that it does not exist
					continue
				}
				return nil, nil, unavailable("ask the managers for network %s: %w", name, err)
			}
		}
		j := slices.IndexFunc(all, func(n state.AssignedNetwork) bool { return n.Name == name || n.ID == name })
		if i >= 0 && j < 0 {
			return nil, nil, unavailable("network %s has no addresses yet: try again in a moment", name)
		}
		if j < 0 {
			others = append(others, name)
			continue
		}
		found = append(found, all[j])
	}
	return found, others, nil
}

// attached returns what the sandbox needs to know about the container.
func (r *containerRequest) attached(networks []state.AssignedNetwork) (state.AttachedContainer, error) {
	h := r.HostConfig
	a := state.AttachedContainer{
		Sandbox:  attachedSandbox + state.NewID(),
		Hostname: r.Hostname,
		Hosts:    h.ExtraHosts,
		Sysctls:  map[string]string{},
	}
	if len(networks) > maxAttached {
		return a, invalid("a container may be in %d networks", maxAttached)
	}
	if r.Domainname != "" && r.Hostname != "" {
		a.Hostname = r.Hostname + "." + r.Domainname
	}
	if len(h.Links) > 0 {
		return a, notSupported("--link does not work in a network of the swarm: containers find each other there by " +
			"name")
	}
	if err := r.checkEndpoints(); err != nil {
		return a, err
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
	if a.Ports, a.PublishAt, err = r.ports(); err != nil {
		return a, err
	}
	for _, n := range networks {
		e := r.NetworkingConfig.EndpointsConfig[n.Name]
		if e == nil {
			e = r.NetworkingConfig.EndpointsConfig[n.ID]
		}
		place := state.AttachedNetwork{ID: n.ID, Name: n.Name}
		if e != nil {
			place.Aliases = e.Aliases
			if c := e.IPAMConfig; c != nil {
				for _, text := range []string{c.IPv4Address, c.IPv6Address} {
					if text == "" {
						continue
					}
					addr, err := netip.ParseAddr(text)
					if err != nil {
						return a, invalid("invalid address %s in network %s", text, n.Name)
					}
					place.Addrs = append(place.Addrs, addr)
				}
			}
		}
		a.Networks = append(a.Networks, place)
	}
	return a, nil
}

// checkEndpoints rejects options that networks of the swarm do not have.
func (r *containerRequest) checkEndpoints() error {
	mac := r.MacAddress != ""
	for name, e := range r.NetworkingConfig.EndpointsConfig {
		if e == nil {
			continue
		}
		mac = mac || e.MacAddress != ""
		switch {
		case len(e.DriverOpts) > 0:
			return notSupported("network %s: options of the driver (%s) do not work in a network of the swarm",
				name, strings.Join(slices.Sorted(maps.Keys(e.DriverOpts)), ", "))
		case len(e.Links) > 0:
			return notSupported("network %s: links do not work in a network of the swarm: containers find each "+
				"other there by name", name)
		case e.IPAMConfig != nil && len(e.IPAMConfig.LinkLocalIPs) > 0:
			return notSupported("network %s: --link-local-ip does not work in a network of the swarm", name)
		case e.GwPriority != 0:
			return notSupported("network %s: gw-priority does not work in a network of the swarm: the first one "+
				"that is not internal leads outside", name)
		}
	}
	if mac {
		return notSupported("--mac-address does not work in a network of the swarm: packets there have no hardware " +
			"addresses")
	}
	return nil
}

// ports returns the container's published ports, and labels with the addresses that they are bound to. They are open on
// this node only, like the engine's.
func (r *containerRequest) ports() ([]swarm.PortConfig, map[string]string, error) {
	if r.HostConfig.PublishAllPorts {
		return nil, nil, notSupported("--publish-all does not work in a network of the swarm: name the ports, for " +
			"instance -p 8080:80")
	}
	var out []swarm.PortConfig
	at := map[string][]string{} // by label; "" means all addresses
	for port, bindings := range r.HostConfig.PortBindings {
		for _, b := range bindings {
			host, err := strconv.ParseUint(b.HostPort, 10, 16)
			switch {
			case err != nil || host == 0:
				return nil, nil, notSupported("container port %s: in a network of the swarm the node's port has to "+
					"be named, for instance -p 8080:%s", port, port.Port())
			case port.Proto() != "tcp" && port.Proto() != "udp":
				return nil, nil, notSupported("container port %s: only TCP and UDP are published in a network of "+
					"the swarm", port)
			}
			p := swarm.PortConfig{
				Protocol:      swarm.PortConfigProtocol(port.Proto()),
				TargetPort:    uint32(port.Int()),
				PublishedPort: uint32(host),
				PublishMode:   swarm.PortConfigPublishModeHost,
			}
			if !slices.Contains(out, p) {
				out = append(out, p)
			}
			if b.HostIP == "0.0.0.0" || b.HostIP == "::" {
				b.HostIP = ""
			}
			label := state.LabelPublish + state.PortName(p)
			at[label] = append(at[label], b.HostIP)
		}
	}
	slices.SortFunc(out, func(x, y swarm.PortConfig) int { return int(x.PublishedPort) - int(y.PublishedPort) })
	labels, err := publishLabels(at)
	return out, labels, err
}

// publishLabels returns the labels of the ports that are bound to some addresses only.
func publishLabels(at map[string][]string) (map[string]string, error) {
	out := map[string]string{}
	for label, ips := range at {
		if slices.Contains(ips, "") {
			continue
		}
		out[label] = strings.Join(ips, ",")
		if _, err := state.ParsePublishAt(out[label]); err != nil {
			return nil, invalid("published port %s: %w", strings.TrimPrefix(label, state.LabelPublish), err)
		}
	}
	return out, nil
}

// joinSandbox changes a create request: the container joins the sandbox's network namespace, and the sandbox gets the
// settings that belong there. Fields that this function does not know stay as they are.
func joinSandbox(body []byte, a state.AttachedContainer, labels map[string]string) ([]byte, error) {
	note, err := json.Marshal(a)
	if err != nil {
		return nil, err
	}
	var request, host map[string]json.RawMessage
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, invalid("read the request: %w", err)
	}
	if err := json.Unmarshal(takeKey(request, "HostConfig"), &host); err != nil {
		return nil, invalid("read the request's HostConfig: %w", err)
	}
	all := map[string]string{}
	if err := json.Unmarshal(takeKey(request, "Labels"), &all); err != nil {
		return nil, invalid("read the request's Labels: %w", err)
	}
	if all == nil {
		all = map[string]string{}
	}
	for k, v := range labels {
		all[k] = v
	}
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
		return nil, invalid("read the request's Sysctls: %w", err)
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
