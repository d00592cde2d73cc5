package sched

import (
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// cooldownTime is how long an address stays unused after its release. Clients that still have it from DNS (they may
// cache answers for 5 s: ttlVIP in netstack/dns), or learn late that its owner has ended, must not reach another task
// there.
const cooldownTime = 10 * time.Second

// pool has the addresses of a subnet. It allocates the next free one after the last, but none that is in its cooldown.
type pool struct {
	subnet netip.Prefix
	// The addresses that may be allocated: within the range, without the subnet's own and broadcast address.
	first, last netip.Addr
	size        int
	used        map[netip.Addr]string // owner
	cursor      netip.Addr            // the last allocated address
	// When the cursor's owner was created: at the start of a term, the youngest owner determines the cursor.
	since time.Time

	cooling map[netip.Addr]time.Time // addresses in their cooldown, with its end
	// cooldowns lists them in the order of their ends, though those found at the start of a term may be unordered.
	cooldowns []cooldown
}

type cooldown struct {
	addr netip.Addr
	end  time.Time
}

// newPool returns a pool for subnet that allocates only addresses in within. A pool without a usable subnet is always
// exhausted.
func newPool(subnet, within netip.Prefix) *pool {
	p := &pool{subnet: subnet, used: map[netip.Addr]string{}, cooling: map[netip.Addr]time.Time{}}
	if !subnet.IsValid() {
		return p
	}
	if !within.IsValid() || !subnet.Contains(within.Addr()) || within.Bits() < subnet.Bits() {
		within = subnet
	}
	p.first, p.last = within.Masked().Addr(), lastAddr(within)
	if p.first == subnet.Masked().Addr() && subnet.Bits() < subnet.Addr().BitLen()-1 {
		p.first = p.first.Next()
	}
	if subnet.Addr().Is4() && p.last == lastAddr(subnet) && subnet.Bits() < 31 {
		p.last = p.last.Prev()
	}
	p.size = span(p.first, p.last)
	p.cursor = p.last
	return p
}

// occupy records an owner.
func (p *pool) occupy(a netip.Addr, owner string, since time.Time) {
	if !a.IsValid() || !p.holds(a) || p.used[a] != "" {
		return
	}
	p.used[a] = owner
	delete(p.cooling, a)
	p.note(a, since)
}

// note moves the cursor to the address of the youngest owner, even if that owner has released it. since is when the
// address's owner was created.
func (p *pool) note(a netip.Addr, since time.Time) {
	if !p.holds(a) {
		return
	}
	winsTie := since.Equal(p.since) && p.cursor.Less(a)
	if since.After(p.since) || winsTie {
		p.cursor, p.since = a, since
	}
}

// cool prevents a released address from being allocated until its cooldown ends.
func (p *pool) cool(a netip.Addr, end time.Time) {
	free := a.IsValid() && p.holds(a) && p.used[a] == ""
	if free && end.After(p.cooling[a]) {
		p.cooling[a] = end
		p.cooldowns = append(p.cooldowns, cooldown{a, end})
	}
}

// endCooldowns deletes the cooldowns that are over, and returns when the next one ends, or zero.
func (p *pool) endCooldowns(now time.Time) time.Time {
	for i, r := range p.cooldowns {
		if r.end.After(now) {
			p.cooldowns = p.cooldowns[i:]
			return r.end
		}
		if !p.cooling[r.addr].After(now) {
			delete(p.cooling, r.addr)
		}
	}
	p.cooldowns = nil
	return time.Time{}
}

// release frees an address, and reports whether it had that owner.
func (p *pool) release(a netip.Addr, owner string) bool {
	if !a.IsValid() || p.used[a] != owner {
		return false
	}
	delete(p.used, a)
	return true
}

func (p *pool) holds(a netip.Addr) bool {
	return p.first.IsValid() && !a.Less(p.first) && !p.last.Less(a)
}

// next returns the address to allocate now, without allocating it, or false if all are in use, in their cooldown, or
// among the reserved ones.
func (p *pool) next(now time.Time, reserved ...netip.Addr) (netip.Addr, bool) {
	p.endCooldowns(now)
	if len(p.used)+len(p.cooling) >= p.size {
		return netip.Addr{}, false
	}
	a := p.cursor
	for range len(p.used) + len(p.cooling) + len(reserved) + 1 {
		if a == p.last {
			a = p.first
		} else {
			a = a.Next()
		}
		_, cooling := p.cooling[a]
		if !cooling && p.used[a] == "" && !slices.Contains(reserved, a) {
			return a, true
		}
	}
	return netip.Addr{}, false
}

func lastAddr(p netip.Prefix) netip.Addr {
	b := p.Masked().Addr().AsSlice()
	for i := range b {
		switch host := len(b)*8 - p.Bits() - (len(b)-1-i)*8; {
		case host >= 8:
			b[i] = 0xff
		case host > 0:
			b[i] |= byte(1<<host - 1)
		}
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}

// span returns the number of addresses from a to b, including both, but at most MaxInt32.
func span(a, b netip.Addr) int {
	x, y := a.As16(), b.As16()
	n := 1
	carry := 0
	var diff [16]byte
	for i := 15; i >= 0; i-- {
		d := int(y[i]) - int(x[i]) - carry
		carry = 0
		if d < 0 {
			d, carry = d+256, 1
		}
		diff[i] = byte(d)
	}
	if carry == 1 {
		return 0
	}
	total := 0
	for _, d := range diff {
		if total > math.MaxInt32>>8 {
			return math.MaxInt32
		}
		total = total<<8 | int(d)
	}
	return total + n
}

// addrOf parses an address with or without a prefix length, and returns an invalid one after an error.
func addrOf(s string) netip.Addr {
	a, _ := state.ParseAddr(s)
	return a
}

// vacant reports whether no task or service has an address of the pool.
func (p *pool) vacant() bool {
	for _, owner := range p.used {
		if owner != "gateway" && owner != "reserved" {
			return false
		}
	}
	return true
}
