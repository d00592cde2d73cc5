package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// specCheck reports whether tasks of a service follow its spec, as long as the spec does not change. It caches the
// result by revision, because tasks share few revisions.
type specCheck struct {
	b    *board
	s    *serviceInfo
	memo map[uint64]difference
}

type difference int

const (
	same difference = iota
	placementOnly
	different
)

func (b *board) specCheck(s *serviceInfo) *specCheck {
	if s.specCheck == nil {
		s.specCheck = &specCheck{b: b, s: s, memo: map[uint64]difference{s.service.SpecVersion: same}}
	}
	return s.specCheck
}

// upToDate reports whether a task can stay as it is. If only the placement has changed, it can stay if its node
// satisfies the new one. A task that a rebalance moves cannot stay.
func (c *specCheck) upToDate(t *state.Task) bool {
	if c.s.service.PreStart != nil {
		return true // nothing is replaced before the hooks have succeeded
	}
	if _, moves := c.s.moving[t.ID]; moves {
		return false
	}
	d, ok := c.memo[t.SpecVersion]
	if !ok {
		d = compare(c.s.revisions[t.SpecVersion], c.s.revision())
		c.memo[t.SpecVersion] = d
	}
	if d != placementOnly {
		return d == same
	}
	n := c.b.nodes[t.NodeID]
	return n != nil && n.node != nil && c.s.revision().placeable(n.node)
}

// UpToDate returns a function that reports whether an update to the revision now leaves a task of old alone on a node.
// Revisions and nodes that do not exist are nil.
func UpToDate(old, now *state.Revision) func(n *state.Node) bool {
	if old == nil || now == nil {
		return func(*state.Node) bool { return false }
	}
	r := newRevisionInfo(now)
	d := compare(&revisionInfo{Revision: old}, r)
	return func(n *state.Node) bool {
		if d == placementOnly {
			return n != nil && r.placeable(n)
		}
		return d == same
	}
}

// Placeable parses a placement once, and returns a function that reports whether a node satisfies its constraints and
// platforms. On such a node, a task of an older revision stays if only the placement differs.
func Placeable(p *swarm.Placement) func(n *state.Node) bool {
	return newRevisionInfo(&state.Revision{Spec: swarm.TaskSpec{Placement: p}}).placeable
}

// compare returns the differences that matter for tasks. The order of lists does not.
func compare(a, b *revisionInfo) difference {
	if a == nil || b == nil {
		return different
	}
	if !equal(state.OrderedPorts(a.Endpoint), state.OrderedPorts(b.Endpoint)) {
		return different
	}
	as, bs := state.Ordered(a.Spec), state.Ordered(b.Spec)
	ap, bp := as.Placement, bs.Placement
	as.Placement, bs.Placement = nil, nil
	if !equal(as, bs) {
		return different
	}
	if equal(ap, bp) {
		return same
	}
	return placementOnly
}
