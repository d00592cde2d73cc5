package device

import (
	"encoding/binary"
	"maps"
	"net/netip"
	"sync"
)

// allowedIPs finds the peer that an address belongs to, by the longest prefix. Nodes have single addresses, so wider
// prefixes are few, and are searched one by one.
type allowedIPs struct {
	mu    sync.RWMutex
	hosts map[netip.Addr]*Peer
	wide  map[netip.Prefix]*Peer
	given map[*Peer][]netip.Prefix // some may have moved to another peer since
}

func newAllowedIPs() allowedIPs {
	return allowedIPs{hosts: map[netip.Addr]*Peer{}, wide: map[netip.Prefix]*Peer{}, given: map[*Peer][]netip.Prefix{}}
}

// set replaces a peer's prefixes in one step.
func (a *allowedIPs) set(p *Peer, prefixes []netip.Prefix) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, old := range a.given[p] {
		if a.hosts[old.Addr()] == p {
			delete(a.hosts, old.Addr())
		}
	}
	maps.DeleteFunc(a.wide, func(_ netip.Prefix, owner *Peer) bool { return owner == p })
	delete(a.given, p)
	for _, prefix := range prefixes {
		if prefix.IsSingleIP() {
			a.hosts[prefix.Addr()], a.given[p] = p, append(a.given[p], prefix)
		} else {
			a.wide[prefix.Masked()] = p
		}
	}
}

// lookup returns the peer of an address of 4 or 16 bytes, or nil.
func (a *allowedIPs) lookup(ip []byte) *Peer {
	addr, _ := netip.AddrFromSlice(ip)
	a.mu.RLock()
	defer a.mu.RUnlock()
	best, bits := a.hosts[addr], -1
	if best != nil {
		return best
	}
	for prefix, p := range a.wide {
		if prefix.Bits() > bits && prefix.Contains(addr) {
			best, bits = p, prefix.Bits()
		}
	}
	return best
}

// ipHeader returns the addresses of an IP packet, and the length that its header states. The addresses are nil if there
// is no whole header. The length is 0 if it is less than the header's own.
func ipHeader(packet []byte) (source, destination []byte, length int) {
	switch {
	case len(packet) >= 20 && packet[0]>>4 == 4: // RFC 791
		length = int(binary.BigEndian.Uint16(packet[2:]))
		if length < 20 {
			length = 0
		}
		return packet[12:16], packet[16:20], length
	case len(packet) >= 40 && packet[0]>>4 == 6: // RFC 8200
		return packet[8:24], packet[24:40], 40 + int(binary.BigEndian.Uint16(packet[4:]))
	}
	return nil, nil, 0
}
