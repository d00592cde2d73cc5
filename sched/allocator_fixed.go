package sched

import (
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// This file has the rules for fixed addresses (state.LabelFixedAddresses). Nobody else is given one. If somebody had it
// first, the service has an ordinary virtual IP until that owner has moved. So it never waits with its own tasks, and
// two services can exchange their addresses.

// reserved returns the addresses that the service s and its tasks must not be given by chance. These are the fixed
// addresses of all revisions, which tasks may still have or a rollback needs, and those of its stack's coming services.
func (a *allocator) reserved(n *networkInfo, s *serviceInfo) (addrs []netip.Addr) {
	hasOwnSubnet := n.network.Spec.IPAMOptions != nil && !n.network.Spec.Ingress
	if !hasOwnSubnet {
		return nil
	}

	for _, fixed := range a.b.fixed {
		addrs = append(addrs, fixed...)
	}
	if s.service == nil || s.service.Spec.Labels[state.LabelStack] == "" {
		return addrs
	}

	for _, d := range a.b.view.Deploys(s.service.Spec.Labels[state.LabelStack]) {
		if !d.Unfinished() {
			continue
		}
		for i := range d.Services {
			addrs = append(addrs, state.FixedAddresses(&d.Services[i].Spec)...)
		}
	}
	return addrs
}

// obtainable returns a service's fixed address of one family in a network, unless somebody else has it. The address
// needs no cooldown: the user has chosen its next owner.
func obtainable(s *serviceInfo, n *networkInfo, four bool) netip.Addr {
	for _, addr := range state.FixedAddresses(&s.service.Spec) {
		inNetwork := slices.ContainsFunc(n.family(four), func(p *pool) bool { return p.subnet.Contains(addr) })
		owner := n.ownerOf(addr)
		if inNetwork && (owner == "" || owner == s.id) {
			return addr
		}
	}
	return netip.Addr{}
}

// awaitFixed records the fixed addresses that a service lacks, and has the services of their owners reconciled.
func (a *allocator) awaitFixed(s *serviceInfo) {
	b := a.b
	before := a.awaited[s]
	delete(a.awaited, s)

	for _, addr := range state.FixedAddresses(&s.service.Spec) {
		if state.HasVIP(s.service.Endpoint, addr) {
			continue
		}
		a.awaited[s] = append(a.awaited[s], addr)

		owner := a.ownerOf(s, addr)
		if t := b.tasks[owner]; t != nil {
			owner = t.ServiceID
		}
		// The owner looks again by itself whenever it changes. Two services would wake each other for ever.
		if b.services[owner] != nil && !slices.Contains(before, addr) {
			b.wakeAt(owner, b.now)
		}
	}
}

// ownerOf returns the ID of the service or task that has an address in one of the networks of s, or "".
func (a *allocator) ownerOf(s *serviceInfo, addr netip.Addr) string {
	for _, c := range state.Attachments(s.service.Spec.TaskTemplate) {
		if n := a.b.networks[c.Target]; n != nil && n.ownerOf(addr) != "" {
			return n.ownerOf(addr)
		}
	}
	return ""
}

// isAwaited reports whether a service waits for an address.
func (a *allocator) isAwaited(addr netip.Addr) bool {
	for _, addrs := range a.awaited {
		if slices.Contains(addrs, addr) {
			return true
		}
	}
	return false
}

// tasksInTheWay returns the IDs of the replicas of s that have an address for which a service waits.
func (a *allocator) tasksInTheWay(s *serviceInfo) (ids []string) {
	for waiting, addrs := range a.awaited {
		if waiting.removed() {
			continue
		}
		for _, addr := range addrs {
			t := a.b.tasks[a.ownerOf(waiting, addr)]
			if t != nil && t.ServiceID == s.id && live(t.Task) && !t.Hook {
				ids = append(ids, t.ID)
			}
		}
	}

	slices.Sort(ids)
	return slices.Compact(ids)
}
