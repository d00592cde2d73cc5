package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// difference is how two revisions differ, as far as their tasks are concerned.
type difference int

const (
	same difference = iota
	placementOnly
	different
)

// UpToDate returns a function that reports whether a task of the revision old can stay on a node when its service is
// updated to the revision now. Revisions and nodes that do not exist are nil.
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
	if !samePorts(a.Endpoint, b.Endpoint) {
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

// samePorts compares endpoints, whatever the order of their ports. It avoids reflection, because they may be thousands.
func samePorts(a, b *swarm.EndpointSpec) bool {
	if a == nil || b == nil {
		return a == b
	}
	if a.Mode != b.Mode {
		return false
	}
	return slices.Equal(a.Ports, b.Ports) || slices.Equal(state.OrderedPorts(a).Ports, state.OrderedPorts(b).Ports)
}
