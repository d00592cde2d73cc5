package sched

import "github.com/meshswarm/meshswarm/state"

// aside is a version of an object for which the leader has failed to store a change.
type aside struct {
	object state.Object
	// frozen is set after a second failure. Not even a service's tasks are changed then.
	frozen bool
}

func (b *board) isSetAside(o state.Object) bool {
	a, ok := b.setAside[objectKey{o.Kind(), o.Key()}]
	return ok && a.object.Head().Modified == o.Head().Modified
}

func (b *board) isFrozen(o state.Object) bool {
	return b.isSetAside(o) && b.setAside[objectKey{o.Kind(), o.Key()}].frozen
}
