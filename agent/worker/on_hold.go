package worker

import (
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/reason"
)

// whyAwaitsTakeOver returns why a task must not start while its swarm is on hold, or an empty message. The node cannot
// keep a task in the engine's own networks from reaching the outside. A files task runs no program.
func whyAwaitsTakeOver(t state.AssignedTask) reason.Message {
	own := state.UnfilteredNetwork(&t.Spec)
	if own == "" || t.Task.Files || !egress.IsHeld(t.ServiceLabels) {
		return reason.Message{}
	}

	return reason.Sprintf("waits for `meshswarm swarm take-over`: the tasks of a restored swarm must reach nothing "+
		"outside it, and the network %s cannot be confined", own).As(reason.AwaitsTakeOver)
}
