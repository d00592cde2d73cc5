package scope

import (
	"net/netip"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// mayBeCreated reports whether a stack may refer to an object that does not exist, as a deploy does before it begins.
// The name is checked again when a service gets it.
func (c *Checker) mayBeCreated(kind state.Kind, name, stack string) bool {
	return c.planned[refer(kind, name)] || (hasPrefix(name, stack) && !c.others.has(kind, name))
}

// notShared is why a deployer cannot use a network, secret or config of others.
func notShared(kind state.Kind) string {
	return notYours + ", who can share it with `meshswarm " + string(kind) + " share`"
}

func (c *Checker) networkUses(s *swarm.ServiceSpec) (uses []use) {
	for _, a := range s.TaskTemplate.Networks {
		n := findNetwork(c.v, a.Target)
		switch {
		case a.Target == network.NetworkNone:
		case state.OwnNetwork(a.Target):
			uses = append(uses, privilege("network_mode", "", "the node's network "+a.Target, nil))
		case n != nil && c.owns(n.Spec.Labels):
		case c.planned[refer(state.KindNetwork, a.Target)]:
		case n == nil && c.mayBeCreated(state.KindNetwork, a.Target, stackOf(s)):
		default:
			uses = append(uses, c.foreignNetworkUses(a, n, stackOf(s))...)
		}
	}
	return uses
}

// foreignNetworkUses returns the uses of a network that is not the scope's. n is nil if it does not exist.
func (c *Checker) foreignNetworkUses(a swarm.NetworkAttachmentConfig, n *state.Network, stack string) []use {
	name, id := a.Target, a.Target
	if n != nil {
		id = n.ID
	}
	isShared := n != nil && api.SharedWith(n.Spec.Labels).HasStack(stack)
	if isShared || (n != nil && c.ours.has(state.KindNetwork, n.Spec.Name)) { // else its ID must not reveal its name
		name = n.Spec.Name
	}
	uses := []use{{key: "networks", item: name, what: "the network " + name,
		id: identity(state.KindNetwork, id), shared: true}}
	whyNoAlias := needsAdmin + ": remove its aliases there, and let the stack's services meet in a network of their own"
	if !isShared {
		uses[0].why, uses[0].leadsOut = notShared(state.KindNetwork), true
		whyNoAlias = needsAdmin
	}
	for _, alias := range a.Aliases { // it could take the traffic of another service
		uses = append(uses, use{key: "networks", item: name, what: "the name " + alias + " in the network " + name,
			why: whyNoAlias, id: identity(state.KindNetwork, id, strings.ToLower(alias)), shared: true})
	}
	return uses
}

func (c *Checker) contentUses(s *swarm.ServiceSpec) (uses []use) {
	for _, ref := range contentsOf(c.v, s) {
		uses = append(uses, c.contentUse(s, ref, string(ref.kind)+"s"))
	}
	return uses
}

// contentUse returns the use of a secret or config. key is the Compose key that refers to it, and is part of the use's
// id: a secret that an admin has allowed for a site is not thereby allowed for tasks.
func (c *Checker) contentUse(s *swarm.ServiceSpec, ref contentRef, key string) use {
	u := use{key: key, item: ref.name, what: "the " + string(ref.kind) + " " + ref.name, why: notShared(ref.kind),
		shared: true}
	switch {
	case ref.id == "" && c.planned[refer(ref.kind, ref.name)]:
		u.why = ""
	case ref.object == nil:
		if ref.id == "" && c.mayBeCreated(ref.kind, ref.name, stackOf(s)) {
			u.why = ""
		}
	case c.owns(ref.object.Annotations().Labels):
		u.why = ""
	case api.SharedWith(ref.object.Annotations().Labels).HasStack(stackOf(s)):
		u.why, u.id = "", identity(key, ref.object.Key())
	default:
		a := ref.object.Annotations()
		u.id = identity(key, ref.object.Key())
		u.leadsOut = a.Labels[state.LabelStack] != "" || c.IsLent(ref.kind, a.Name)
	}
	if ref.isMisnamed() { // in a stack's history, an admin's rollback would go by the name
		u.why, u.id = notYours, identity(key, ref.id, ref.name)
	}
	return u
}

// offSiteUses returns the use of a service's own off-site store. That needs an admin, because the store's secret may
// name any address, or a directory on the nodes.
func (c *Checker) offSiteUses(s *swarm.ServiceSpec) []use {
	name := s.Labels[state.LabelVolumeOffSite]
	if name == "" {
		return nil
	}
	return []use{{key: "x-copies.outside", what: "the off-site store " + name, why: needsAdmin,
		id: identity(state.LabelVolumeOffSite, name), shared: true}}
}

// firstFreePort is the lowest port that a deployer may publish. Lower ones are for the machine's own servers.
const firstFreePort = 1024

// defaultControlPort is where a worker will listen if it is promoted.
const defaultControlPort = 2377

// maxDeniedPorts limits the denials about the ports of a service. A range may have thousands.
const maxDeniedPorts = 16

func (c *Checker) portUses(s *swarm.ServiceSpec) (uses []use) {
	if len(pointer.Value(s.EndpointSpec).Ports) == 0 {
		return nil
	}
	ofSwarm := c.swarmPorts()
	for _, p := range pointer.Value(s.EndpointSpec).Ports {
		name, number := state.PortName(p), strconv.Itoa(int(p.PublishedPort))
		u := use{key: "ports", item: number, what: "the port " + name, id: identity(kindPort, name), shared: true}
		switch {
		case p.PublishedPort == 0:
		case p.PublishedPort < firstFreePort:
			u.why = needsAdmin + ": publish one from 1024 on, or give the service a site with x-web"
		case ofSwarm[uint16(p.PublishedPort)], c.others.has(kindPort, name):
			u.why = taken
		}
		uses = append(uses, u)
	}
	return uses
}

// swarmPorts returns the ports at which nodes listen for themselves, or would for sites.
func (c *Checker) swarmPorts() map[uint16]bool {
	cluster, web := c.v.Cluster(), c.v.WebSettings()
	metrics, _ := state.MetricsAddr(cluster.Spec.Labels[state.LabelMetrics], netip.IPv4Unspecified())
	ports := map[uint16]bool{
		defaultControlPort: true, cluster.DataPathPort: true, pointer.Value(cluster.Access).Port: true,
		metrics.Port(): true, web.HTTPPort: true, web.HTTPSPort: true,
	}
	for _, n := range c.v.Nodes() {
		control, _ := netip.ParseAddrPort(n.ControlAddr)
		ports[control.Port()], ports[n.Mesh.Endpoint.Port()] = true, true
	}
	return ports
}
