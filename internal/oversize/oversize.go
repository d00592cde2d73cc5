// Package oversize reads the record of objects that the leader has set aside (state.Cluster.SetAside), because a change
// that it wants to make to them does not fit into an entry of the log. sched writes the record, and the API shows it.
package oversize

import (
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Key returns the key of an object in the record.
func Key(o state.Object) string { return string(o.Kind()) + "/" + o.Key() }

// Why returns the message for an object that is set aside, and an empty one for others.
func Why(v state.View, o state.Object) reason.Message {
	c := v.Cluster()
	if c == nil || len(c.SetAside) == 0 || c.SetAside[Key(o)] != o.Head().Modified {
		return reason.Message{}
	}
	if o.Kind() == state.KindService {
		return reason.Public("the service is too large to be stored with the progress of updates, hooks and runs: " +
			"shorten its labels, environment or other lists")
	}
	return reason.Public(FullNode).As(reason.SetAside)
}

// FullNode is the message of a node that has no room for what the leader has to store about it.
const FullNode = "the node is too large to be stored with its volumes and state: remove some of its labels or volumes"
