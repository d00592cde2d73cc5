package state

import (
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// NoStart begins the message in the status of a node whose machine lets its engine start no container. The cause
// follows. Leaders of earlier versions write the same words.
const NoStart = "no container can start there"

// CannotStart reports whether a node with this status has a session with the leader, and can start no container.
func CannotStart(s swarm.NodeStatus) bool { return strings.HasPrefix(s.Message, NoStart) }

// WithoutTasks reports whether a node can start no container and is not meant to, because it is drained. Such a node is
// healthy: it can be a manager and a relay, and serve published ports and sites.
//
// The store has it as disconnected, so that it gets no task in the moment when it is made active. The API shows it as
// ready.
func WithoutTasks(spec swarm.NodeSpec, s swarm.NodeStatus) bool {
	return spec.Availability == swarm.NodeAvailabilityDrain && CannotStart(s)
}
