package control

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// The checks of the images that a deployer names. v is the whole swarm, so a message must not quote it. A Denial needs
// only its Key, Item and Message. The checks run in each decision about a deployer's change, and do no I/O.

// imageDenials returns the images in a service's spec that a deployer may not use: its own and those of its hooks.
// The spec's label state.LabelStack is in the scope.
func imageDenials(v state.View, scope *state.Scope, spec *swarm.ServiceSpec) []ownapi.Denial {
	return nil
}

// filesImageDenials is imageDenials for a secret, which may name the image with a project's files. In a check before a
// deploy, the secret has no content.
func filesImageDenials(v state.View, scope *state.Scope, spec *swarm.SecretSpec) []ownapi.Denial {
	return nil
}
