package dnszone

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// grace is how long a node keeps its records after it has stopped serving. Finding that it is down takes 2.5 s
	// before that, 10 s after a clean stop, and about 7 s if it was the leader.
	grace = 5 * time.Second
	// firstHold is how long a node that returns has to serve before it gets its records back. Each further failure
	// within holdWindow doubles that, up to maxHold.
	firstHold, maxHold, holdWindow = 30 * time.Second, 16 * time.Minute, time.Hour
	// maxAddresses limits the A records of a host, and its AAAA records.
	maxAddresses = 8
)

// need is what a host requires of its entry nodes, the nodes that its address records point at.
type need struct {
	https bool
	// private: the name is not in the public DNS, so a private address may do.
	private bool
}

// standing is what the leader has seen of a node in this term, for one need. A node that starts to serve is on hold for
// a while before it gets records. A node that stops serving keeps its records for a grace period.
type standing struct {
	serves bool
	// until is the end of the hold of a node that serves, or of the grace of one that does not.
	until    time.Time
	failures []time.Time
}

// note records whether a node serves now, and starts its hold or its grace period if that has changed. first is set for
// a new leader's first look, which knows only the failures that are stored with the node.
func (s *standing) note(n *state.Node, serves, first bool, now time.Time) {
	old := func(t time.Time) bool { return now.Sub(t) > holdWindow }
	switch {
	case !first && serves == s.serves:
	case !serves:
		s.until = now.Add(grace)
		if !first {
			s.failures = append(slices.DeleteFunc(s.failures, old), now)
		}
	case !first || !old(n.Down):
		s.failures = slices.DeleteFunc(s.failures, old)
		count := max(1, len(s.failures), len(slices.DeleteFunc(slices.Clone(n.Downs), old)))
		s.until = now.Add(ctxtime.Backoff{First: firstHold, Max: maxHold}.Pause(count - 1))
	}
	s.serves = serves
}

// canServe reports whether a node answers, has its web ports open, and has the keys or reaches a node with them.
// holders are the nodes with keys that answer.
func canServe(n *state.Node, ports []uint16, holders []*state.Node, https bool) bool {
	for _, port := range ports {
		if n.PortErrors[fmt.Sprintf("%d/tcp", port)] != "" {
			return false
		}
	}
	if !n.Answers() {
		return false
	}
	if !https || n.HoldsKeys() {
		return true
	}
	return slices.ContainsFunc(holders, func(o *state.Node) bool { return !slices.Contains(n.Unreached, o.ID) })
}

// entryAddresses returns the addresses of the entry nodes, by node ID: those of a node's label, or else the one that it
// advertises, if that is public. The external address of a NAT never counts, since nothing says that it forwards ports.
// Nodes that are down count, so that their loss does not make private addresses appear.
func entryAddresses(nodes []*state.Node, private bool) map[string][]netip.Addr {
	chosen, others := map[string][]netip.Addr{}, map[string][]netip.Addr{}
	for _, n := range nodes {
		a, _ := netip.ParseAddr(n.Status.Addr)
		a = a.Unmap().WithZone("")
		switch label, ok := n.Spec.Labels[state.LabelWebAddress]; {
		case ok:
			if all, _ := state.ParseWebAddresses(label); all != nil {
				chosen[n.ID] = all
			}
		case ipaddr.IsPublic(a):
			chosen[n.ID] = []netip.Addr{a}
		case a.IsGlobalUnicast() || a.IsLoopback():
			others[n.ID] = []netip.Addr{a}
		}
	}
	if len(chosen) == 0 && private {
		return others
	}
	return chosen
}

// entries are the addresses of the entry nodes for one need, at one moment.
type entries struct {
	all []netip.Addr
	// serving are ordered by the end of their holds. stable are the serving addresses whose hold has ended.
	serving, stable []netip.Addr
	// doubtful have stopped serving, and are in their grace period.
	doubtful []netip.Addr
}

// history has the standing of each node for one need, by ID.
type history map[string]standing

// observe updates the standing of each node from v. It returns the new history, and the resulting entries.
func (h history) observe(v state.View, d need, now time.Time) (history, entries) {
	next, e := history{}, entries{}
	nodes := slices.Clone(v.Nodes())
	isNewTerm := h == nil
	ports := v.WebSettings().Ports([]sitespec.Site{{HTTP: !d.https}})
	holders := slices.DeleteFunc(slices.Clone(nodes), func(n *state.Node) bool {
		return !n.HoldsKeys() || !n.Answers()
	})
	for _, n := range nodes {
		s := h[n.ID] // a node that has just joined is on hold, too: it is up before it has tried its ports
		s.note(n, canServe(n, ports, holders, d.https), isNewTerm, now)
		next[n.ID] = s
	}
	slices.SortStableFunc(nodes, func(a, b *state.Node) int { return next[a.ID].until.Compare(next[b.ID].until) })
	addresses := entryAddresses(nodes, d.private)
	for _, n := range nodes {
		own, s := addresses[n.ID], next[n.ID]
		e.all = append(e.all, own...)
		switch waits := now.Before(s.until); {
		case s.serves && waits:
			e.serving = append(e.serving, own...)
		case s.serves:
			e.serving = append(e.serving, own...)
			e.stable = append(e.stable, own...)
		case waits:
			e.doubtful = append(e.doubtful, own...)
		}
	}
	return next, e
}

// want returns the addresses that a host's records should have, given the addresses in has that they have now. If no
// node can serve, it returns has.
func (e entries) want(has []netip.Addr) (want []netip.Addr) {
	add := func(from []netip.Addr, limit int, ok func(netip.Addr) bool) {
		count := map[bool]int{}
		for _, a := range want {
			count[a.Is4()]++
		}
		for _, a := range from {
			if count[a.Is4()] < limit && ok(a) && !slices.Contains(want, a) {
				want = append(want, a)
				count[a.Is4()]++
			}
		}
	}
	add(has, maxAddresses, func(a netip.Addr) bool {
		return slices.Contains(e.serving, a) || slices.Contains(e.doubtful, a)
	})
	add(e.stable, maxAddresses, func(netip.Addr) bool { return true })
	// A node on hold is better than none. But clients do well without an AAAA record, which would flap with its node.
	none := len(want) == 0
	add(e.serving, 1, func(a netip.Addr) bool { return none || a.Is4() })
	if len(want) == 0 {
		return has
	}
	// Many clients have only IPv4, and would cache for long that the name has no address.
	add(has, 1, func(a netip.Addr) bool { return a.Is4() && slices.Contains(e.all, a) })
	slices.SortFunc(want, netip.Addr.Compare)
	return want
}

// problem says why no address can serve, and what helps. Viewers see both texts whole.
func (e entries) problem() (text, command string) {
	switch {
	case len(e.all) == 0:
		return "no node has a public address: give each entry node the address at which clients reach it",
			"meshswarm node update --label-add " + state.LabelWebAddress + "=ADDRESS NODE"
	case len(e.serving)+len(e.doubtful) == 0:
		return "each entry node is down, cannot open the web ports, or reaches no node with the keys",
			"meshswarm node ls"
	}
	return "", ""
}
