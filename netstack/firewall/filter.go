package firewall

import (
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/meshswarm/meshswarm/state/egress"
)

// Task describes a task, or a step of a build.
type Task struct {
	// ServiceID is the service for which refusals are recorded.
	ID, ServiceID string
	List          *egress.List
	// Hosts are the extra hosts of the task's spec, as lines of hosts(5).
	Hosts []string
	// Machine says which ports of its own machine the task reaches.
	Machine MachineRule
	// IsBuild keeps the refused ports of the machine for Filter.BuildRefusal.
	IsBuild bool
	// Search has the search domains of the task's resolver.
	Search []string
	// File stores the learned addresses for the next agent. Optional.
	File string
}

// Filter decides where one task may connect. A nil Filter allows everything.
type Filter struct {
	firewall *Firewall
	service  string
	search   atomic.Pointer[[]string] // each with a dot in front
	// hosts has the names of extra hosts by their address. Those of host-gateway have the zero address.
	hosts   map[netip.Addr][]string
	list    atomic.Pointer[egress.List]
	learned learned
	file    learnedFile

	machine        atomic.Pointer[machineRule]
	isBuild        bool
	refusedToBuild atomic.Pointer[Refusal]
	// task is the task's ID. hasLogged is set once a standalone container's refusal is in the log.
	task      string
	hasLogged atomic.Bool
}

// Open returns a task's filter, which needs no closing.
func (w *Firewall) Open(t Task) *Filter {
	f := &Filter{firewall: w, service: t.ServiceID, hosts: parseHosts(t.Hosts), isBuild: t.IsBuild, task: t.ID}
	f.SetMachine(t.Machine)
	f.SetSearch(t.Search)
	f.list.Store(t.List)
	f.file = learnedFile{path: t.File, learned: &f.learned, isNeeded: f.isNeeded, log: w.log.With("task", t.ID)}
	if t.List != nil {
		f.file.catchUp()
	}
	return f
}

func parseHosts(lines []string) map[netip.Addr][]string {
	hosts := map[netip.Addr][]string{}
	for _, line := range lines {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		addr, err := netip.ParseAddr(strings.Trim(fields[0], "[]"))
		if err != nil && fields[0] != egress.HostGateway {
			continue
		}
		for _, name := range fields[1:] {
			hosts[addr.Unmap()] = append(hosts[addr.Unmap()], canonical(name))
		}
	}
	return hosts
}

func canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// List returns the list that is in force. It is nil if everything is allowed.
func (f *Filter) List() *egress.List {
	if f == nil {
		return nil
	}
	return f.list.Load()
}

// SetList replaces the list. Calls must not overlap. Open connections end with the next Netstack.SetTables.
func (f *Filter) SetList(l *egress.List) {
	if l.Equal(f.List()) {
		return
	}
	f.list.Store(l)
	if l != nil {
		f.file.replace()
	}
}

// Destination is where a task sends to.
type Destination struct {
	// To has port 0 for a ping.
	To netip.AddrPort
	// Behind is the IPv4 address to which the network's NAT64 translates To, if it does.
	Behind netip.Addr
}

// A Pass records why a connection was allowed, so that the connection outlives its learned address.
type Pass struct {
	list  *egress.List
	names *[]string // those of the address; nil if it had none
}

// Check reports whether the task may send to a destination. last is the zero Pass, or the result of an earlier call for
// the same connection.
func (f *Filter) Check(d Destination, last Pass) (Pass, bool) {
	if f == nil {
		return Pass{}, true
	}
	list := f.list.Load()
	if list != nil && list == last.list {
		return last, true
	}
	pass := Pass{list: list, names: f.learned.use(d.To.Addr())}
	if list == nil {
		if pass.names == nil {
			pass.names = last.names
		}
		return pass, true
	}
	target := f.target(d)
	allowsAs := func(name string) bool { return list.AllowsAs(name, target) }
	if anyName(last.names, allowsAs) {
		return Pass{list: list, names: last.names}, true
	}
	if list.Allows(target) || anyName(pass.names, allowsAs) || slices.ContainsFunc(f.hostNames(d), allowsAs) {
		return pass, true
	}
	f.file.catchUp()
	pass.names = f.learned.use(d.To.Addr())
	if anyName(pass.names, allowsAs) {
		return pass, true
	}
	return Pass{}, false
}

// AllowsSite reports whether the task has learned the destination for a site of the swarm, and could reach that site at
// a public address. The node then has to serve the connection itself, because anyone may point a name at any address.
func (f *Filter) AllowsSite(d Destination, isSite func(name string) bool) bool {
	list, public := f.List(), egress.Target{Port: d.To.Port(), Public: true}
	return anyName(f.learned.use(d.To.Addr()), func(name string) bool {
		return isSite(name) && (list.Allows(public) || list.AllowsAs(name, public))
	})
}

func anyName(names *[]string, matches func(string) bool) bool {
	return names != nil && slices.ContainsFunc(*names, matches)
}

// final returns where the packets for a destination arrive.
func (d Destination) final() netip.AddrPort {
	addr := d.To.Addr()
	switch {
	case d.Behind.IsValid():
		addr = d.Behind
	case nat64.Contains(addr):
		addr = inner(addr)
	}
	return netip.AddrPortFrom(addr, d.To.Port())
}

func (f *Filter) target(d Destination) egress.Target {
	addr := d.final().Addr()
	return egress.Target{Addr: addr, Port: d.To.Port(), Public: f.firewall.IsPublic(addr)}
}

// hostNames returns the names that the task's extra hosts give to a destination.
func (f *Filter) hostNames(d Destination) []string {
	names, ofMachine := f.hosts[d.To.Addr()], f.hosts[netip.Addr{}]
	if len(ofMachine) > 0 && f.firewall.isOwn(d.To.Addr()) {
		return slices.Concat(names, ofMachine)
	}
	return names
}

// Learn records the addresses of a name, which is in lower case and has no final dot. It must return before the task
// gets them. A task without a list learns, too, so that a new list can keep the connections that it allows.
func (f *Filter) Learn(name string, addrs []netip.Addr) {
	if f == nil || len(addrs) == 0 {
		return
	}
	if f.List() == nil {
		f.learned.add(name, addrs, maxWithoutList)
		return
	}
	f.file.learn(name, addrs)
	f.forgetShortForm(name)
}

// isNeeded reports whether a connection may depend on a learned address, either by an entry of the list or as a site.
func (f *Filter) isNeeded(name string, addr netip.Addr) bool {
	return f.List().HasName(name) || !f.firewall.IsPublic(addr)
}
