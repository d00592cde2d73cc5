package firewall

import (
	"net"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/state/egress"
)

// The node makes a task's connections, so those to the machine's own addresses arrive on its loopback device, where
// its firewall accepts everything. This file decides in that firewall's place.

// dnsPort needs no entry: the node forwards a task's queries to any server that the task's spec names.
const dnsPort = 53

// MachineRule says which ports of its own machine a task reaches. A task's list applies first, and may forbid more.
type MachineRule struct {
	// Closed refuses the ports that nothing opens. Without it, their use is only recorded.
	Closed bool
	// Hosts are results of egress.HostAddresses. One that stands for this machine opens all its addresses.
	Hosts []string
	// List opens what it allows, unless it is nil.
	List *egress.List
	// Version is the version of its service that the task runs.
	Version uint64
}

// machineRule is a MachineRule for this machine.
type machineRule struct {
	MachineRule
	hasGateway bool
	addrs      []netip.Addr
}

func compileRule(rule MachineRule) *machineRule {
	r := &machineRule{MachineRule: rule, hasGateway: slices.Contains(rule.Hosts, egress.HostGateway)}
	for _, host := range rule.Hosts {
		if a, err := netip.ParseAddr(host); err == nil {
			r.addrs = append(r.addrs, a)
		}
	}
	return r
}

// opens reports whether the rule has an entry for a port of the machine. names are those that a task has learned for
// the target's address. Extra hosts give it none, because a deployer can add those.
func (r *machineRule) opens(w *Firewall, t egress.Target, names *[]string) bool {
	if r.hasGateway || slices.ContainsFunc(r.addrs, w.isOwn) {
		return true
	}
	if r.List == nil {
		return false
	}
	return r.List.Allows(t) || anyName(names, func(name string) bool { return r.List.AllowsAs(name, t) })
}

// SetServed sets the function that reports whether the swarm itself serves a port of this machine, or needs it for
// tasks. protocol is tcp or udp. Call it before any filter is opened.
func (w *Firewall) SetServed(served func(protocol string, to netip.AddrPort) bool) { w.served = served }

// SetMachine replaces the task's rule. Connections that are open stay.
func (f *Filter) SetMachine(rule MachineRule) { f.machine.Store(compileRule(rule)) }

// MachineVerdict is the result of CheckMachine.
type MachineVerdict int

const (
	// MachineAllowed is for other machines, for what the swarm serves, and for what the task's rule opens.
	MachineAllowed MachineVerdict = iota
	// MachineStillOpen is for a port that is allowed only because the task's rule is not Closed.
	MachineStillOpen
	// MachineRefused is for the same port under a Closed rule.
	MachineRefused
)

// CheckMachine decides about a destination that the task's list allows. It records nothing.
func (f *Filter) CheckMachine(protocol string, d Destination) MachineVerdict {
	if f == nil {
		return MachineAllowed
	}

	w, rule, to := f.firewall, f.machine.Load(), d.final()
	isFree := to.Port() == 0 || to.Port() == dnsPort // a ping has no port
	if isFree || rule.hasGateway || !w.isOwn(to.Addr()) {
		return MachineAllowed
	}

	switch {
	case rule.opens(w, f.target(d), f.learned.use(d.To.Addr())), w.served(protocol, to):
		return MachineAllowed
	case rule.Closed:
		return MachineRefused
	}
	return MachineStillOpen
}

// ReachesSitesAt reports whether the node should serve the task's connection to a web port itself, so that the sites
// see the task instead of a node's trusted address. That is so for this machine, and for the private addresses of the
// other nodes. A public one may be a router's, which leads elsewhere.
func (f *Filter) ReachesSitesAt(d Destination) bool {
	if f == nil || !f.machine.Load().Closed {
		return false
	}

	w, to := f.firewall, d.final()
	if w.isOwn(to.Addr()) {
		return w.served("tcp", to)
	}

	isPrivateNode := (*w.nodes.Load())[to.Addr()] && !egress.IsPublic(to.Addr())
	return isPrivateNode && slices.ContainsFunc(w.listInterfaces().addrs, func(own netip.Prefix) bool {
		return w.served("tcp", netip.AddrPortFrom(own.Addr(), to.Port())) // otherwise another server has the port
	})
}

// canBind reports whether a socket can have an address, which shows that it is this machine's.
func canBind(a netip.Addr) bool {
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(a, 0)))
	if err != nil {
		return false
	}
	_ = c.Close() // nothing was sent
	return true
}
