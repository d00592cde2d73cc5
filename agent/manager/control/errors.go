package control

import (
	"errors"

	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Docker's own texts. Clients and tools match parts of them.
const (
	textNotInSwarm = `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to ` +
		`connect this node to swarm and try again.`
	TextPreparing = "This node is not a swarm manager. Manager is being prepared or has trouble connecting " +
		"to the cluster."
	textWorker = "This node is not a swarm manager. Worker nodes can't be used to view or modify " +
		"cluster state. Please run this command on a manager node or promote the current node to a manager."
	textLocked = `Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker ` +
		`swarm unlock" to unlock it.`
	textLeaveLocked = "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this " +
		"message."
	textSwarmExists = `This node is already part of a swarm. Use "docker swarm leave" to leave this swarm ` +
		`and join another one.`
	textNoSwarm  = "This node is not part of a swarm"
	textNoLeader = "The swarm does not have a leader. It's possible that too few managers are online. " +
		"Make sure more than half of the managers are online."
	TextOpen         = "the change may or may not have been made: check before you repeat it"
	textLeaderBegins = "The swarm's leader does not answer yet: after a start it first reads what was decided " +
		"before. Try again in a moment."
	textOutOfSequence  = "update out of sequence"
	textNameConflict   = "name conflicts with an existing object"
	textLeavingManager = "You are attempting to leave the swarm on a node that is participating as a manager. "
	textLastManager    = "Removing the last manager erases all current state of the swarm. Use `--force` to " +
		"ignore this message. "
	textOnlyWayToRestore = "The only way to restore a swarm that has lost consensus is to reinitialize it with " +
		"`--force-new-cluster`. Use `--force` to suppress this message."
)

// ErrPreparing is the answer of a manager that has not opened the swarm's state yet.
var ErrPreparing = unavailable(TextPreparing)

// unavailable returns one of the texts above as an error that viewers see.
func unavailable(text string) error { return apierr.Unavailable("%w", reason.Public(text).Err()) }

// checkFilters refuses a filter that is not among accepted. Viewers see the error, which names only that filter.
func checkFilters(f filters.Args, accepted map[string]bool) error {
	if err := f.Validate(accepted); err != nil {
		return apierr.Invalid("%w", reason.Public(err.Error()).Err())
	}
	return nil
}

// outOfSequence has no class in Docker's API, so the status is 500. Tools match its text.
func outOfSequence() error { return errors.New(textOutOfSequence) }
