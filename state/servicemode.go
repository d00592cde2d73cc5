package state

import "github.com/docker/docker/api/types/swarm"

// ServiceMode is a service's mode, by its name in Docker's filters.
type ServiceMode string

// The modes of services.
const (
	ModeReplicated    ServiceMode = "replicated"
	ModeGlobal        ServiceMode = "global"
	ModeReplicatedJob ServiceMode = "replicated-job"
	ModeGlobalJob     ServiceMode = "global-job"
)

// ModeOf returns the mode that a spec has set. The default is ModeReplicated.
func ModeOf(m swarm.ServiceMode) ServiceMode {
	switch {
	case m.Global != nil:
		return ModeGlobal
	case m.ReplicatedJob != nil:
		return ModeReplicatedJob
	case m.GlobalJob != nil:
		return ModeGlobalJob
	}
	return ModeReplicated
}

// Job reports whether tasks run once, until they complete.
func (m ServiceMode) Job() bool { return m == ModeReplicatedJob || m == ModeGlobalJob }

// PerNode reports whether there is a task on each node, instead of numbered slots.
func (m ServiceMode) PerNode() bool { return m == ModeGlobal || m == ModeGlobalJob }

// Mode returns the service's mode.
func (s *Service) Mode() ServiceMode { return ModeOf(s.Spec.Mode) }
