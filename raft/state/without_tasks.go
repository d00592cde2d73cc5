package state

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
)

// NoStart begins the message in the status of a node whose machine lets its engine start no container. The cause
// follows. Leaders of earlier versions write the same words.
const NoStart = "no container can start there"

// CannotStart reports whether a node with this status has a session with the leader, and can start no container. It
// knows only the texts of released versions.
func CannotStart(s swarm.NodeStatus) bool { return reason.FromText(s.Message).Code == reason.NoStart }

// WithoutTasks is Node.WithoutTasks for a spec and a status alone. It knows only the texts of released versions.
func WithoutTasks(spec swarm.NodeSpec, s swarm.NodeStatus) bool {
	return (&Node{Spec: spec, Status: s}).WithoutTasks()
}

// WithoutTasks reports whether a node can start no container and is not meant to, because it is drained. Such a node is
// healthy: it can be a manager and a relay, and serve published ports and sites.
//
// The store has it as disconnected, so that it gets no task in the moment when it is made active. The API shows it as
// ready.
func (n *Node) WithoutTasks() bool {
	return n.Spec.Availability == swarm.NodeAvailabilityDrain && n.StatusMessage().Code == reason.NoStart
}
