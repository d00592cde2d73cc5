package sched

import (
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

func (b *board) setNetwork(id string, n *state.Network) {
	old := b.networks[id]
	delete(b.toAllocate.networks, id)
	delete(b.toReap.networks, id)
	b.toAllocate.retryAll = true
	wasIngress := old != nil && old.network.Spec.Ingress
	isIngress := n != nil && n.Spec.Ingress
	if wasIngress || isIngress {
		defer b.findIngress()
	}
	if n == nil {
		delete(b.networks, id)
		return
	}
	i := old
	if i == nil {
		i = &networkInfo{beyond: map[netip.Addr]string{}}
		b.networks[id] = i
	}
	before := i.network
	i.network = n
	if before == nil || !equal(before.IPAM, n.IPAM) {
		i.makePools()
	}
	if before != nil && n.Spec.Ingress && slices.ContainsFunc(i.pools, i.leaves) {
		for service := range b.services {
			b.touch(service) // its virtual IP moves
		}
	}
	switch {
	case n.PendingDelete:
		b.toReap.networks[id] = struct{}{}
	case n.IPAM == nil:
		b.toAllocate.networks[id] = struct{}{}
	}
}

// findIngress sets b.ingress. Of several ingress networks, that with the lowest ID counts.
func (b *board) findIngress() {
	b.ingress = nil
	for _, n := range b.networks {
		if !n.network.Spec.Ingress || n.network.PendingDelete {
			continue
		}
		if b.ingress == nil || n.network.ID < b.ingress.network.ID {
			b.ingress = n
		}
	}
}
