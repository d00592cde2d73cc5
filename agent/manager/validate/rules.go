package validate

import (
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/sched/constraint"
)

// Rules checks specs by themselves, as managers do before they look at the rest of the swarm. So a command can reject
// them before it has changed anything. Each method returns why a manager would reject a spec, nil if it is valid so
// far.
type Rules struct{}

// Service checks a service. Its secrets and configs need IDs, any will do.
func (Rules) Service(s swarm.ServiceSpec) error {
	if err := CheckService(s); err != nil || s.TaskTemplate.Placement == nil {
		return err
	}
	return constraint.Check(s.TaskTemplate.Placement.Constraints)
}

// Network checks a new network.
func (Rules) Network(name string, o network.CreateOptions) error {
	return CheckNetwork(name, o)
}

// Secret checks a new secret.
func (Rules) Secret(s swarm.SecretSpec) error { return Secret(s) }

// Config checks a new config.
func (Rules) Config(c swarm.ConfigSpec) error { return Config(c) }

// Volume checks a new cluster volume.
func (Rules) Volume(o volume.CreateOptions) error { return CheckVolume(o) }
