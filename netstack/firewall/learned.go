package firewall

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"sync"
)

const (
	// maxLearned and maxWithoutList limit a task's pairs of a name and an address.
	maxLearned     = 8192
	maxWithoutList = 512
	// maxNames limits the names of one address, which are searched for each new connection.
	maxNames = 64
)

// learned has the addresses that DNS has given to a task. They ignore the TTL, because programs do. A full table drops
// a quarter: from the names with the most addresses, those that were used least recently. The zero value is ready.
type learned struct {
	mu     sync.Mutex
	byAddr map[netip.Addr]*address
	pairs  int
	clock  uint64 // counts uses
}

type address struct {
	addr  netip.Addr
	names *[]string // the oldest first; never changed, because a Pass shares them
	used  uint64
}

// use returns the names of an address, or nil, and marks it as recently used.
func (l *learned) use(addr netip.Addr) *[]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.byAddr[addr]
	if a == nil {
		return nil
	}
	l.clock++
	a.used = l.clock
	return a.names
}

// add records a name's addresses. It returns those that are new for the name, and whether others were dropped.
func (l *learned) add(name string, addrs []netip.Addr, limit int) (added []netip.Addr, trimmed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byAddr == nil {
		l.byAddr = map[netip.Addr]*address{}
	}
	for _, addr := range addrs {
		a := l.byAddr[addr]
		if a == nil {
			a = &address{addr: addr, names: new([]string)}
			l.byAddr[addr] = a
		}
		l.clock++
		a.used = l.clock
		had := *a.names
		if slices.Contains(had, name) {
			continue
		}
		a.names = new(slices.Concat(had[max(0, len(had)+1-maxNames):], []string{name}))
		l.pairs += len(*a.names) - len(had)
		added = append(added, addr)
	}
	if l.pairs <= limit {
		return added, false
	}
	l.trimLocked(limit - limit/4)
	return added, true
}

// trimLocked drops addresses until at most so many pairs are left. An address is as safe as its best rank among the
// addresses of any of its names, so a name that rotates through addresses displaces only its own.
func (l *learned) trimLocked(pairs int) {
	all := l.sortedLocked()
	counts, rank := map[string]int{}, make(map[netip.Addr]int, len(all))
	for _, a := range slices.Backward(all) {
		best := len(all)
		for _, name := range *a.names {
			counts[name]++
			best = min(best, counts[name])
		}
		rank[a.addr] = best
	}

	slices.SortStableFunc(all, func(a, b address) int { return cmp.Compare(rank[b.addr], rank[a.addr]) })
	for _, a := range all {
		if l.pairs <= pairs {
			break
		}
		l.pairs -= len(*a.names)
		delete(l.byAddr, a.addr)
	}
}

// list returns all addresses, the least recently used first.
func (l *learned) list() []address {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sortedLocked()
}

func (l *learned) sortedLocked() []address {
	all := make([]address, 0, len(l.byAddr))
	for a := range maps.Values(l.byAddr) {
		all = append(all, *a)
	}
	slices.SortFunc(all, func(a, b address) int { return cmp.Compare(a.used, b.used) })
	return all
}
