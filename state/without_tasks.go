package state

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// NoStart begins the message in the status of a node whose machine lets its engine start no container. The cause
// follows.
const NoStart = "no container can start there"

// WithoutTasks reports whether a node can start no container and is not meant to, because it is drained. Such a node is
// healthy: it can be a manager and a relay, and serve published ports and sites.
//
// The store has it as disconnected, so that it gets no task in the moment when it is made active. The API shows it as
// ready.
func (n *Node) WithoutTasks() bool {
	return n.Spec.Availability == swarm.NodeAvailabilityDrain && n.StatusMessage().Code == reason.NoStart
}
