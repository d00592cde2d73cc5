package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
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
	if !state.SameButPlacement(a.Revision, b.Revision) {
		return different
	}
	if equal(a.Spec.Placement, b.Spec.Placement) {
		return same
	}
	return placementOnly
}
