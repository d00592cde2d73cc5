package agent

import (
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/internal/validate"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/sched"
)

// Specs checks specs by themselves, as managers do before they look at the rest of the swarm. So a command can reject
// them before it has changed anything. Each method returns why a manager would reject a spec, nil if it is valid so
// far.
type Specs struct{}

// Service checks a service. Its secrets and configs need IDs, any will do.
func (Specs) Service(s swarm.ServiceSpec) error {
	if err := validate.CheckService(s); err != nil || s.TaskTemplate.Placement == nil {
		return err
	}
	return sched.CheckConstraints(s.TaskTemplate.Placement.Constraints)
}

// Network checks a new network.
func (Specs) Network(name string, o network.CreateOptions) error {
	return validate.CheckNetwork(name, o)
}

// Secret checks a new secret.
func (Specs) Secret(s swarm.SecretSpec) error { return validate.Secret(s) }

// Config checks a new config.
func (Specs) Config(c swarm.ConfigSpec) error { return validate.Config(c) }

// Volume checks a new cluster volume.
func (Specs) Volume(o volume.CreateOptions) error { return validate.CheckVolume(o) }

// Limits for the data of secrets and configs, in bytes, exclusive.
const (
	MaxSecret = state.MaxSecret
	MaxConfig = state.MaxConfig
)
