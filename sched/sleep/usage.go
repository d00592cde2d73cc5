package sleep

import "time"

// Usage is what the nodes have reported about their clients and their memory.
type Usage struct {
	// Causes has the IDs of the services that have had a client within their idle time, each with a state.Sleep.Cause.
	// An empty cause keeps a stack awake, but does not wake it.
	Causes map[string]string
	// Idle has those of them that have no client now, and when the last one left.
	Idle map[string]time.Time
	// Loads has the nodes that have reported, by their IDs. The value is nil if a node does not measure its memory.
	Loads map[string]*Load
	// Complete is set if each node that is not down has reported.
	Complete bool
	// Applied is the index up to which the store is in effect on all those nodes. Causes has all uses before that.
	Applied uint64
}

// isSameFor reports whether two reports agree about a service's clients.
func (u Usage) isSameFor(service string, other Usage) bool {
	cause, wasUsed := u.Causes[service]
	otherCause, otherWasUsed := other.Causes[service]
	return cause == otherCause && wasUsed == otherWasUsed && u.Idle[service].Equal(other.Idle[service])
}

// Load is the memory of a node, in bytes. It passes between versions of the program, and is never changed.
type Load struct {
	Total     int64 `json:"Total"`
	Available int64 `json:"Available"`
	// Tasks has the node's running tasks of services that can sleep, by their IDs. Available is not older than it.
	Tasks map[string]TaskLoad `json:"Tasks,omitempty"`
}

// TaskLoad is what a task uses, together with what its node needs for it.
type TaskLoad struct {
	// Memory is its present use, and Peak the most that was seen. Both are 0 if the node cannot measure it.
	Memory int64 `json:"Memory,omitempty"`
	Peak   int64 `json:"Peak,omitempty"`
	// Quiet is set if it has hardly computed in the last seconds.
	Quiet bool `json:"Quiet,omitempty"`
}
