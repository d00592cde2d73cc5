package state

import (
	"github.com/meshswarm/meshswarm/state/reason"
)

// The leader sets an object aside (Cluster.SetAside) if a change that it wants to make does not fit into an entry of
// the log. sched writes the record, and the API shows it.

// SetAsideKey returns the key of an object in the record.
func SetAsideKey(o Object) string { return string(o.Kind()) + "/" + o.Key() }

// WhySetAside returns the message for an object that is set aside, and an empty one for others.
func WhySetAside(v View, o Object) reason.Message {
	c := v.Cluster()
	if c == nil || len(c.SetAside) == 0 || c.SetAside[SetAsideKey(o)] != o.Head().Modified {
		return reason.Message{}
	}
	if o.Kind() == KindService {
		return reason.Public("the service is too large to be stored with the progress of updates, hooks and runs: " +
			"shorten its labels, environment or other lists")
	}
	return reason.Public(FullNode).As(reason.SetAside)
}

// FullNode is the message of a node that has no room for what the leader has to store about it.
const FullNode = "the node is too large to be stored with its volumes and state: remove some of its labels or volumes"
