package netstack

import (
	"net"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// A verdict says what becomes of a task's connection to the outside, or to a site.
type verdict struct {
	// closed is set if no task may make such a connection, and unlisted if only the task's egress list forbids it.
	closed, unlisted bool
	// machine is about a destination that neither of those forbids.
	machine firewall.MachineVerdict
	// site is set if the node's sites serve the connection.
	site func(net.Conn)
	pass firewall.Pass
}

func (v verdict) allows() bool {
	return !v.closed && !v.unlisted && v.machine != firewall.MachineRefused
}

// judge applies the rules for all tasks, the task's list, and the rule for its own machine. Each can only forbid. last
// is the pass of a connection that is open already.
func (e *egressProxy) judge(src netip.Addr, dst netip.AddrPort, protocol string, last firewall.Pass) verdict {
	t := e.tables()
	var v verdict
	if protocol == "tcp" {
		v.site = t.siteServer(src, dst)
	}
	leaves := mayLeave(t, src, dst.Addr()) && e.mayLeaveIPv6Only(src, dst.Addr())
	leaves = leaves && !e.run.proxy.standIns.has(dst.Addr()) && !e.isMetadata(dst)
	filter, maySend := e.run.proxy.filterOf(src)
	if !maySend || (!leaves && v.site == nil) {
		return verdict{closed: true}
	}
	to := e.destination(dst)
	if protocol != "tcp" && filter.List() == nil {
		v.machine = filter.CheckMachine(protocol, to)
		return v // a pass would cost each datagram a look-up
	}
	pass, listed := filter.Check(to, last)
	switch serve := t.SitePorts[dst.Port()]; {
	case listed:
		v.pass = pass
	case protocol == "tcp" && serve != nil && filter.AllowsSite(to, t.isSite):
		v.site = serve
	default:
		return verdict{unlisted: true}
	}

	mayBeSite := v.site == nil && protocol == "tcp" && t.SitePorts[dst.Port()] != nil
	if mayBeSite && filter.ReachesSitesAt(to) && t.isWebPort(dst.Port()) { // that last test reads all published ports
		v.site = t.SitePorts[dst.Port()]
	}
	if v.site == nil {
		v.machine = filter.CheckMachine(protocol, to)
	}
	return v
}

// admit is judge for what a task has sent. It counts and records a refusal.
func (e *egressProxy) admit(src netip.Addr, dst netip.AddrPort, protocol string, last firewall.Pass) verdict {
	v := e.judge(src, dst, protocol, last)
	if v.machine != firewall.MachineAllowed {
		e.recordMachine(src, dst, protocol, v.machine)
	}
	if v.allows() {
		return v
	}
	e.run.proxy.metrics.egress.WithLabelValues(protocol, "denied").Inc()
	if filter, _ := e.run.proxy.filterOf(src); v.unlisted && filter != nil {
		filter.Refuse(protocol, e.destination(dst))
	}
	return v
}

// recordMachine records a task's use of a port of its own machine. A published port needs no entry: it is closed only
// because it has no task yet, or for a cause that the node reports anyway.
func (e *egressProxy) recordMachine(src netip.Addr, dst netip.AddrPort, protocol string, v firewall.MachineVerdict) {
	isPublished := slices.ContainsFunc(e.tables().Ports, func(p Port) bool {
		isThere := len(p.At) == 0 || slices.Contains(p.At, dst.Addr())
		return p.Port == dst.Port() && p.Protocol == protocol && isThere && p.Serve == nil
	})
	if filter, _ := e.run.proxy.filterOf(src); filter != nil && !isPublished {
		filter.RecordMachine(protocol, e.destination(dst), v)
	}
}

// isMetadata reports whether a destination is a cloud's metadata service, also behind the machine's NAT64.
func (e *egressProxy) isMetadata(to netip.AddrPort) bool {
	if behind := e.destination(to).Behind; behind.IsValid() {
		to = netip.AddrPortFrom(behind, to.Port())
	}
	return packet.IsMetadata(to)
}

// destination adds to an address where the machine's NAT64 leads.
func (e *egressProxy) destination(to netip.AddrPort) firewall.Destination {
	d := firewall.Destination{To: to}
	if to.Addr().Is6() {
		d.Behind, _ = e.run.proxy.uplink.nat64().ToIPv4(to.Addr())
	}
	return d
}

// filterOf implements proxy.filterOf. A link's last packets may arrive after it was detached, and must not count as
// those of a task without a list. After a handover, the next process applies the lists.
func (n *Netstack) filterOf(task netip.Addr) (filter *firewall.Filter, maySend bool) {
	if l := n.fabric.link(task); l != nil {
		return l.cfg.Egress, !l.isInternal()
	}
	return nil, n.successor.Load() != nil
}

// applyLists ends the connections that are forbidden by a list that has changed since the last call. The caller holds
// mu.
func (n *Netstack) applyLists() {
	r := n.proxy.live.Load()
	if r == nil || n.successor.Load() != nil {
		return
	}
	changed := map[netip.Addr]*Link{}
	for a, l := range *n.fabric.local.Load() {
		if l.cfg.Egress.List() != l.appliedList {
			changed[a] = l
		}
	}
	if len(changed) == 0 {
		return
	}
	for _, l := range changed {
		l.appliedList = l.cfg.Egress.List()
	}
	r.egress.endUnlisted(changed)
	for _, p := range n.predecessors {
		n.fabric.addOrphans(p.disownUnlisted(r, changed))
	}
}

// endUnlisted ends those connections of some tasks that their lists forbid.
func (e *egressProxy) endUnlisted(tasks map[netip.Addr]*Link) {
	e.flows.cutIf(func(f egressFlow) bool {
		return tasks[f.task] != nil && e.judge(f.task, f.to, "tcp", f.pass).unlisted
	})
	for _, m := range e.udp.list() {
		if task := m.task.Addr(); tasks[task] != nil {
			m.retain(func(to netip.AddrPort, last firewall.Pass) verdict { return e.judge(task, to, "udp", last) })
		}
	}
	e.run.publish.udp.endIf(func(f *udpFlow) bool {
		task := f.task.Addr()
		return f.outbound && tasks[task] != nil && e.judge(task, f.client.client, "udp", firewall.Pass{}).unlisted
	})
}

// disownUnlisted is endUnlisted for an earlier process, which may not know of lists. Its connections stop getting the
// task's packets, and are returned, so that the task can be told.
func (p *predecessor) disownUnlisted(r *proxyRun, tasks map[netip.Addr]*Link) (orphans []orphan) {
	for _, c := range p.tuples() {
		task := c.Remote.Addr()
		isClient := r.publish.state.Load().hasTask(taskPort{"tcp", c.Remote})
		if c.UDP || isClient || tasks[task] == nil || !r.egress.judge(task, c.Local, "tcp", firewall.Pass{}).unlisted {
			continue
		}
		p.mu.Lock()
		delete(p.staying, c)
		p.mu.Unlock()
		orphans = append(orphans, orphan{tasks[task], FlowKey{Protocol: "tcp", Client: c.Remote, VIP: c.Local}})
	}
	return orphans
}

// filter returns the filter of a DNS client, and false if the client is internal, or its link has gone.
func (v *dnsView) filter(client netip.Addr) (*firewall.Filter, bool) {
	if v.atGateway {
		return v.proxy.filterOf(client)
	}
	return v.egress, true
}

// AdmitQuery implements filteredView of package dns.
func (v *dnsView) AdmitQuery(client netip.Addr, name string) bool {
	filter, maySend := v.filter(client)
	return maySend && filter.AdmitQuery(name)
}

// Learn implements filteredView of package dns.
func (v *dnsView) Learn(client netip.Addr, name string, addrs []netip.Addr) {
	filter, _ := v.filter(client)
	filter.Learn(name, addrs)
}
