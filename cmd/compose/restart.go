package compose

import (
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/state"
)

// MayFinish reports whether the files leave open if the service is a server, or a command that runs once.
func (s *Service) MayFinish() bool { return s.mayFinish }

// markMayFinish decides Service.MayFinish. The dependencies have to be known.
func (l *load) markMayFinish() {
	for i := range l.stack.Services {
		s := &l.stack.Services[i]

		writtenForSwarm := l.project.Services[s.Key].Deploy != nil || state.ModeOf(s.Spec.Mode).Job()
		isServer := !state.MayExit(&s.Spec) || l.awaitsHealthOf(s.Key)
		s.mayFinish = s.Spec.TaskTemplate.RestartPolicy == nil && !writtenForSwarm && !isServer
	}
}

// awaitsHealthOf reports whether any service waits for the one with the key to be healthy.
func (l *load) awaitsHealthOf(key string) bool {
	return slices.ContainsFunc(l.stack.Services, func(other Service) bool {
		return slices.ContainsFunc(other.After, func(d Dependency) bool {
			return d.Service == key && d.Condition == types.ServiceConditionHealthy
		})
	})
}
