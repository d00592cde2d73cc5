package netstack

import (
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/netstack/dns"
)

// Tables is a node's view of the swarm's networks, addresses and ports, from which the data plane routes.
type Tables struct {
	// Self is the node's own mesh address; zero if it is not yet known.
	Self netip.Addr
	// MeshSubnet has the mesh addresses of all nodes.
	MeshSubnet netip.Prefix
	Networks   []Network
	// Ports are the published ports that this node serves.
	Ports []Port
	// Sites are the addresses and ports where tasks of this node serve sites. All nodes may connect there (DialTask).
	Sites []netip.AddrPort
	// SiteHosts has the hosts of the swarm's sites; "*.NAME" is a wildcard. Tasks reach them at SitePorts of their
	// gateways, whose functions are like Port.Serve.
	SiteHosts map[string]bool
	SitePorts map[uint16]func(net.Conn)
	// Fallbacks maps the address of a task of this node to a second address, which is tried if the first refuses a TCP
	// client.
	Fallbacks map[netip.Addr]netip.Addr
	// Services maps the addresses of tasks and VIPs to their service, for Netstack.Traffic and for the shares of
	// Config.Budget.
	Services map[netip.Addr]string
}

// Network is one overlay network. The subnets of all networks are disjoint.
type Network struct {
	ID, Name string
	Subnets  []netip.Prefix
	Gateways []netip.Addr
	// Internal networks have no connection to the outside.
	Internal bool
	// Ingress networks isolate their tasks from each other: only the node's stack can reach them.
	Ingress   bool
	Endpoints []Endpoint
	VIPs      []VIP
	// Names maps names in lower case, without the dot at the end, to their owners. tasks.<service> is among them.
	Names map[string][]Name
	// Own maps a task's ID to names that resolve differently for that task, and to their addresses.
	Own map[string]map[string][]netip.Addr
	// PTR has the names of addresses.
	PTR map[netip.Addr]string
}

// Name is one meaning of a name in a network.
type Name = dns.Name

// Endpoint is the address of one task in a network.
type Endpoint struct {
	Addr netip.Addr
	// Node is the mesh address of the task's node.
	Node netip.Addr
}

// VIP is the virtual address of a service in a network.
type VIP struct {
	Addr     netip.Addr
	Service  string
	Backends []Backend
	// Starting are tasks that are not healthy yet. They get new flows only while there are no Backends.
	Starting []netip.Addr
	// Sources are tasks whose TCP connections to other tasks come from the VIP.
	Sources []netip.Addr
}

// Backend is a task behind a VIP. A draining one gets new flows only if there is no other.
type Backend struct {
	Addr     netip.Addr
	Draining bool
}

// Port is a published port.
type Port struct {
	// Protocol is tcp or udp.
	Protocol     string
	Port, Target uint16
	// Host is true for mode=host: only tasks of this node serve the port.
	Host bool
	// At are the addresses to listen on, as far as this host has them; empty is Config.PublishAddr.
	At       []netip.Addr
	Service  string
	Backends []PortBackend
	// ServiceID names the port's gate. Waits keeps the port open without Backends, because clients wait at that gate.
	ServiceID string
	Waits     bool
	// Serve, if set, gets the clients of a TCP port without Backends. It is called in a goroutine for each, owns the
	// connection, and must return when Run's context has ended.
	Serve func(net.Conn)
}

// PortBackend is a task that serves a published port.
type PortBackend struct {
	// Addr is the task's address.
	Addr netip.Addr
	// Addr6 is the IPv6 address of a task whose Addr is IPv4; zero if it has none. TCP clients with an IPv6 address are
	// sent there first, so that the task sees their address.
	Addr6 netip.Addr
	// Node is the mesh address of its node; zero is this node.
	Node     netip.Addr
	Draining bool
	// Target replaces Port.Target for this task, unless it is zero.
	Target uint16
}

// tables is the compiled form of Tables. It is immutable; an atomic pointer to it is read for each packet.
type tables struct {
	*Tables
	networks  map[string]*network
	endpoints map[netip.Addr]endpoint
	vips      map[netip.Addr]*vip
	sources   map[netip.Addr]*vip // by the addresses in VIP.Sources
	gateways  map[netip.Addr]*network
	subnets   []subnet

	// fallbackOf is the reverse of Fallbacks.
	fallbackOf map[netip.Addr]netip.Addr
}

// network is a compiled Network.
type network struct {
	*Network
	dns *dns.Network
}

// endpoint is the place of a task's address.
type endpoint struct {
	net  *network
	node netip.Addr
}

// isRemote reports whether the task is known to be on another node.
func (e endpoint) isRemote(t *tables) bool { return e.node.IsValid() && e.node != t.Self }

// vip is a compiled VIP.
type vip struct {
	*VIP
	net     *network
	serving []Backend               // the backends that get new flows
	since   time.Time               // when they last changed
	likely  []Backend               // the candidates for a connection that is older than its flow
	members map[netip.Addr]struct{} // all tasks that keep their flows
}

func newVIP(spec *VIP, n *network) *vip {
	v := &vip{VIP: spec, net: n, likely: spec.Backends, members: make(map[netip.Addr]struct{}, len(spec.Backends))}
	for _, b := range spec.Backends {
		v.members[b.Addr] = struct{}{}
		if !b.Draining {
			v.serving = append(v.serving, b)
		}
	}
	for _, a := range slices.Concat(spec.Starting, spec.Sources) {
		v.members[a] = struct{}{}
	}
	if len(spec.Backends) == 0 {
		v.likely = make([]Backend, len(spec.Starting))
		for i, a := range spec.Starting {
			v.likely[i].Addr = a
		}
	}
	if len(v.serving) == 0 {
		v.serving = v.likely // draining and starting tasks are better than none
	}
	return v
}

type subnet struct {
	prefix netip.Prefix
	net    *network
}

// compile indexes t for look-ups. It never fails: if two networks have the same address, the first network keeps it.
func compile(t *Tables) *tables {
	c := &tables{
		Tables:    t,
		networks:  make(map[string]*network, len(t.Networks)),
		endpoints: make(map[netip.Addr]endpoint),
		vips:      make(map[netip.Addr]*vip),
		sources:   make(map[netip.Addr]*vip),
		gateways:  make(map[netip.Addr]*network),
	}
	for i := range t.Networks {
		n := c.newNetwork(&t.Networks[i])
		if _, dup := c.networks[n.ID]; dup {
			continue
		}
		c.networks[n.ID] = n
		c.addNetwork(n)
	}
	slices.SortStableFunc(c.subnets, func(a, b subnet) int { return b.prefix.Bits() - a.prefix.Bits() })

	c.fallbackOf = make(map[netip.Addr]netip.Addr, len(t.Fallbacks))
	for published, fallback := range t.Fallbacks {
		c.fallbackOf[fallback] = published
	}

	return c
}

func (c *tables) newNetwork(n *Network) *network {
	isVIP := func(a netip.Addr) bool {
		v := c.vips[a]
		return v != nil && v.net.Network == n
	}
	return &network{
		Network: n,
		dns: &dns.Network{ID: n.ID, Name: n.Name, Internal: n.Internal, Names: n.Names, Own: n.Own, PTR: n.PTR,
			IsVIP: isVIP},
	}
}

func (c *tables) addNetwork(n *network) {
	for _, p := range n.Subnets {
		c.subnets = append(c.subnets, subnet{prefix: p.Masked(), net: n})
	}
	for _, g := range n.Gateways {
		if _, dup := c.gateways[g]; !dup {
			c.gateways[g] = n
		}
	}
	for _, e := range n.Endpoints {
		if _, dup := c.endpoints[e.Addr]; !dup {
			c.endpoints[e.Addr] = endpoint{net: n, node: e.Node}
		}
	}
	for i := range n.VIPs {
		v := newVIP(&n.VIPs[i], n)
		if _, dup := c.vips[v.Addr]; dup {
			continue
		}
		c.vips[v.Addr] = v
		for _, a := range v.Sources {
			c.sources[a] = v
		}
	}
}

// inherit sets each VIP's since: to its old value if the serving backends are unchanged, and otherwise to now.
func (c *tables) inherit(old *tables) {
	now := time.Now()
	for a, v := range c.vips {
		v.since = now
		if o := old.vips[a]; o != nil && slices.Equal(o.serving, v.serving) {
			v.since = o.since
		}
	}
}

// networkOf returns the network whose subnet has a, or nil.
func (c *tables) networkOf(a netip.Addr) *network {
	for i := range c.subnets {
		if c.subnets[i].prefix.Contains(a) {
			return c.subnets[i].net
		}
	}
	return nil
}

// serviceOf returns the ID of the service of a task's address, or "".
func (c *tables) serviceOf(task netip.Addr) string { return c.Services[ipaddr.Origin(task)] }

// inMesh reports whether a is in the subnet of the nodes' mesh addresses.
func (c *tables) inMesh(a netip.Addr) bool {
	return c.MeshSubnet.IsValid() && c.MeshSubnet.Contains(a)
}
