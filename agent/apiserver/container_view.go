package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// In the engine, a container in networks of the swarm has no network of its own: it shares that of its sandbox. Clients
// see what Docker's swarm would show: its networks with their addresses, its ports, and only the mounts that a user
// requested.

// shownContainer has what the engine does not know about a container, or should not show.
type shownContainer struct {
	// engineNetwork is set for a container in a network of the engine. The engine's answer is then correct, except for
	// a task's innerMounts, or the swarm's networks that a user's container has joined.
	engineNetwork bool
	networkMode   string
	networks      map[string]*network.EndpointSettings
	ports         []swarm.PortConfig // published by this node for this container only
	publishAddr   string             // the address of ports for which the service's labels set none
	labels        map[string]string
	sysctls       map[string]string
	dns           *swarm.DNSConfig
	hosts         []string // as NAME:ADDRESS
	// innerMounts are the targets of the mounts that meshswarm adds to the container.
	innerMounts []string
	// attached is set for a container that a user has created.
	attached *connection
}

// containerView completes the engine's containers with what the node knows from its assignments.
type containerView struct {
	assigned state.Assignments
	// publishAddr is the address on which the node opens published ports.
	publishAddr netip.Addr
	connections map[string]connection
	// left reports whether the node has left the swarm with this ID.
	left func(swarmID string) bool
}

func (s *containerServer) containerView() *containerView {
	st := s.node.Status()
	return &containerView{s.node.Assignments(), st.PublishAddr, s.connections.connected(), func(swarmID string) bool {
		if st.State == swarm.LocalNodeStateInactive || !s.attaches() {
			return true
		}
		now := s.attachedLabels()[state.LabelSwarm]
		return now != "" && now != swarmID
	}}
}

// container returns the corrections to the engine's description of a container; nil if it needs none.
func (v *containerView) container(id string, labels map[string]string, running bool) *shownContainer {
	var f *shownContainer
	if c, ok := connectionOf(v.connections, id, labels); ok {
		f = newShownAttached(&v.assigned, id, c)
		if v.left(cmp.Or(c.Swarm, labels[state.LabelSwarm])) { // its sandbox is gone, with all networks and ports
			f.networks, f.ports = map[string]*network.EndpointSettings{}, nil
		}
	} else {
		f = newShownContainer(&v.assigned, labels, running)
	}
	if f != nil {
		f.publishAddr = netip.IPv4Unspecified().String()
		if v.publishAddr.IsValid() {
			f.publishAddr = v.publishAddr.String()
		}
	}
	return f
}

func newShownContainer(a *state.Assignments, labels map[string]string, running bool) *shownContainer {
	t, ok := a.Tasks[labels[state.LabelTask]]
	if !ok || t.Spec.ContainerSpec == nil {
		return nil
	}
	f := &shownContainer{
		engineNetwork: state.OwnNetworkOf(&t.Spec) != "",
		networkMode:   network.NetworkDefault,
		networks:      map[string]*network.EndpointSettings{},
		sysctls:       t.Spec.ContainerSpec.Sysctls,
		innerMounts:   innerMounts(t.Spec.ContainerSpec),
		dns:           t.Spec.ContainerSpec.DNSConfig,
	}
	for _, line := range t.Spec.ContainerSpec.Hosts { // as in /etc/hosts
		words := strings.Fields(line)
		for i := 1; i < len(words); i++ {
			f.hosts = append(f.hosts, words[i]+":"+words[0])
		}
	}
	for _, at := range t.Task.Networks {
		f.networks[a.Networks[at.NetworkID].Name] = endpoint(a, &t.Task, at, running)
	}
	if e := t.Task.Published(t.EndpointSpec); e != nil {
		f.ports, f.labels = slices.DeleteFunc(slices.Clone(e.Ports), state.Ingress), t.ServiceLabels
	}
	return f
}

// newShownAttached is newShownContainer for an attached container. It has addresses as long as its task lives.
func newShownAttached(a *state.Assignments, id string, now connection) *shownContainer {
	c, shownID := now.Attached, cmp.Or(now.FirstID, id)
	f := &shownContainer{
		engineNetwork: now.Swarm != "",
		attached:      &now,
		networkMode:   now.Mode,
		networks:      map[string]*network.EndpointSettings{},
		ports:         c.Ports,
		labels:        c.PublishAt,
		sysctls:       c.Sysctls,
		dns:           c.DNS,
		hosts:         c.Hosts,
		innerMounts:   c.EtcFiles,
	}
	for _, n := range slices.Concat(c.Networks, c.Local) {
		f.networkMode = cmp.Or(f.networkMode, n.Name)
		f.networks[n.Name] = &network.EndpointSettings{
			NetworkID:  n.ID,
			IPAMConfig: requestedAddrs(n.Addrs),
			Aliases:    append(slices.Clone(n.Aliases), shownID[:min(hostnameLen, len(shownID))]),
		}
	}
	f.networkMode = cmp.Or(f.networkMode, network.NetworkNone)
	for _, t := range a.Tasks {
		if of, _ := state.AttachedTo(&t.Spec); of != id || state.Terminal(t.Task.Status.State) {
			continue
		}
		for _, n := range c.Networks {
			if at, ok := control.Attachment(&t.Task, n.ID); ok {
				requested, now := f.networks[n.Name], endpoint(a, &t.Task, at, true)
				now.Aliases, now.IPAMConfig = requested.Aliases, requested.IPAMConfig
				f.networks[n.Name] = now
			}
		}
	}
	return f
}

// requestedAddrs returns the fixed addresses of a container in a network; nil if it has none.
func requestedAddrs(addrs []netip.Addr) *network.EndpointIPAMConfig {
	if len(addrs) == 0 {
		return nil
	}
	var out network.EndpointIPAMConfig
	for _, a := range addrs {
		if a.Is4() {
			out.IPv4Address = a.String()
		} else {
			out.IPv6Address = a.String()
		}
	}
	return &out
}

// endpoint returns a task's attachment to a network, with its addresses if the container runs.
func endpoint(a *state.Assignments, t *state.Task, at state.Attachment, running bool) *network.EndpointSettings {
	out := &network.EndpointSettings{NetworkID: at.NetworkID, Aliases: at.Aliases}
	if !running {
		return out
	}
	out.EndpointID = t.ID
	for _, p := range at.Addresses {
		gateway := ""
		for _, g := range a.Networks[at.NetworkID].Gateways {
			if p.Contains(g) {
				gateway = g.String()
			}
		}
		if p.Addr().Is4() {
			out.IPAddress = p.Addr().String()
			out.IPPrefixLen = p.Bits()
			out.Gateway = gateway
		} else {
			out.GlobalIPv6Address = p.Addr().String()
			out.GlobalIPv6PrefixLen = p.Bits()
			out.IPv6Gateway = gateway
		}
	}
	return out
}

// innerMounts returns the paths at which meshswarm mounts names, secrets and configs, except those where the service
// mounts something itself.
func innerMounts(s *swarm.ContainerSpec) []string {
	out := []string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/run/.containerenv"}
	for _, r := range s.Secrets {
		if p, err := state.SecretPath(r); err == nil {
			out = append(out, p)
		}
	}
	for _, r := range s.Configs {
		if p, err := state.ConfigPath(r); err == nil {
			out = append(out, p)
		}
	}
	return slices.DeleteFunc(out, func(target string) bool {
		for _, m := range s.Mounts {
			if path.Clean(m.Target) == target {
				return true
			}
		}
		return false
	})
}

func (c *shownContainer) hidesMount(target string) bool {
	return slices.Contains(c.innerMounts, path.Clean(target))
}

// portMap merges the published ports with those that the image exposes.
func (c *shownContainer) portMap(exposed nat.PortSet) nat.PortMap {
	out := nat.PortMap{}
	for p := range exposed {
		out[p] = nil
	}
	for _, p := range c.ports {
		port := nat.Port(fmt.Sprintf("%d/%s", p.TargetPort, state.Protocol(p)))
		for _, a := range state.PublishedIPs(c.labels, p, c.publishAddr) {
			out[port] = append(out[port], nat.PortBinding{HostIP: a, HostPort: strconv.Itoa(int(p.PublishedPort))})
		}
	}
	return out
}

// inspect completes the engine's response about one container.
func (c *shownContainer) inspect(o jsonObject) error {
	var is struct {
		State  struct{ Running bool }
		Config struct{ ExposedPorts nat.PortSet }
	}
	for key, part := range map[string]any{"State": &is.State, "Config": &is.Config} {
		if len(o[key]) > 0 {
			if err := json.Unmarshal(o[key], part); err != nil {
				return fmt.Errorf("decode the engine's answer: %w", err)
			}
		}
	}
	if c.engineNetwork && c.attached != nil {
		return c.addJoined(o)
	}
	if !c.engineNetwork {
		ports := nat.PortMap{}
		if is.State.Running {
			ports = c.portMap(is.Config.ExposedPorts)
		}
		if err := o.merge("NetworkSettings", map[string]any{"Networks": c.networks, "Ports": ports}); err != nil {
			return err
		}
		host := map[string]any{"NetworkMode": c.networkMode, "PortBindings": c.portMap(nil)}
		if len(c.hosts) > 0 {
			host["ExtraHosts"] = c.hosts
		}
		if d := c.dns; d != nil {
			host["Dns"], host["DnsOptions"], host["DnsSearch"] = d.Nameservers, d.Options, d.Search
		}
		if err := o.merge("HostConfig", host); err != nil {
			return err
		}
	}
	return errors.Join(c.inspectHost(o), c.inspectAttached(o))
}

// addJoined adds the swarm's networks to those that the engine shows.
func (c *shownContainer) addJoined(o jsonObject) error {
	var settings struct{ Networks map[string]json.RawMessage }
	_ = json.Unmarshal(o["NetworkSettings"], &settings) // it may have none
	all := map[string]any{}
	for name, e := range settings.Networks {
		all[name] = e
	}
	for name, e := range c.networks {
		all[name] = e
	}
	return o.merge("NetworkSettings", map[string]any{"Networks": all})
}

// inspectAttached shows the host name that was moved from an attached container to its sandbox as the container's own.
func (c *shownContainer) inspectAttached(o jsonObject) error {
	if c.attached == nil {
		return nil
	}
	config := map[string]any{}
	if name := c.attached.Attached.Hostname; name != "" {
		config["Hostname"] = name
	}
	return errors.Join(o.merge("Config", config), c.showID(o))
}

// showID shows a recreated container under its original ID, which clients keep using.
func (c *shownContainer) showID(o jsonObject) error {
	if c.attached == nil || c.attached.FirstID == "" {
		return nil
	}
	return o.set("Id", c.attached.FirstID)
}

// addLocalEndpoints adds a container's addresses in the engine's networks, which the engine knows as its sandbox's.
func (s *containerServer) addLocalEndpoints(ctx context.Context, c *shownContainer, running bool) {
	if c.attached == nil || len(c.attached.Attached.Local) == 0 || !running {
		return
	}
	var box connectTarget
	if s.engine.container(ctx, "", c.attached.Attached.Sandbox, &box) != nil {
		return
	}
	maps.Copy(c.networks, box.NetworkSettings.Networks)
}

// inspectHost completes a container's HostConfig.
func (c *shownContainer) inspectHost(o jsonObject) error {
	host := jsonObject{}
	if err := json.Unmarshal(o["HostConfig"], &host); err != nil {
		return fmt.Errorf("decode the engine's answer: %w", err)
	}
	if len(c.sysctls) > 0 {
		all := map[string]any{}
		for k, v := range c.sysctls {
			all[k] = v
		}
		if err := host.merge("Sysctls", all); err != nil {
			return err
		}
	}
	err := filterList(host, "Mounts", func(m struct{ Target string }) bool { return !c.hidesMount(m.Target) })
	if err != nil {
		return err
	}
	if err := filterList(host, "Binds", func(b string) bool {
		parts := strings.Split(b, ":") // source:target[:options]
		return len(parts) < 2 || !c.hidesMount(parts[1])
	}); err != nil {
		return err
	}
	if err := o.set("HostConfig", host); err != nil {
		return err
	}
	return c.filterMounts(o)
}

// filterMounts removes the mounts that meshswarm has added.
func (c *shownContainer) filterMounts(o jsonObject) error {
	return filterList(o, "Mounts", func(m struct{ Destination string }) bool { return !c.hidesMount(m.Destination) })
}

// summary completes a container in a list.
func (c *shownContainer) summary(o jsonObject, running bool, exposed nat.PortSet) error {
	if c.engineNetwork && c.attached != nil {
		return c.addJoined(o)
	}
	if err := c.filterMounts(o); err != nil || c.engineNetwork {
		return err
	}
	ports := []container.Port{}
	if running {
		for p, bindings := range c.portMap(exposed) {
			if len(bindings) == 0 {
				ports = append(ports, container.Port{PrivatePort: uint16(p.Int()), Type: p.Proto()})
			}
			for _, b := range bindings {
				at, _ := strconv.ParseUint(b.HostPort, 10, 16)
				ports = append(ports,
					container.Port{IP: b.HostIP, PrivatePort: uint16(p.Int()), PublicPort: uint16(at), Type: p.Proto()})
			}
		}
	}
	slices.SortFunc(ports, func(a, b container.Port) int { return int(a.PrivatePort) - int(b.PrivatePort) })
	if err := errors.Join(o.set("Ports", ports), c.showID(o)); err != nil {
		return err
	}
	if err := o.merge("HostConfig", map[string]any{"NetworkMode": c.networkMode}); err != nil {
		return err
	}
	return o.merge("NetworkSettings", map[string]any{"Networks": c.networks})
}
