package state

import "time"

// Action is what an Op does.
type Action string

// The actions of an Op.
const (
	Create Action = "create"
	Update Action = "update"
	Delete Action = "delete"
	// Verify changes nothing: the batch is refused unless the object is at Expected. It protects the objects on which
	// the decision for a batch was based.
	Verify Action = "verify"
)

// Op is one change of one object.
type Op struct {
	Action Action
	Object Object
	// Expected is Header.Modified of the object that the proposer read; Apply refuses the whole batch with ErrSequence
	// if the stored object has another. Must be set for Update; 0 on Delete means "whatever it is now".
	Expected uint64
	// SpecChange updates Meta.Version and UpdatedAt: a user changed the spec.
	SpecChange bool
}

// Batch is the unit of change. It is applied atomically.
type Batch struct {
	Ops []Op
	// Time is the proposer's clock; Apply uses it for all timestamps.
	Time time.Time
}
