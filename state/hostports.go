package state

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// Published returns the endpoint of a task: host-mode ports without a number get the one that was chosen for the task.
// Without such ports it returns the given endpoint.
func (t *Task) Published(e *swarm.EndpointSpec) *swarm.EndpointSpec {
	if e == nil || len(t.HostPorts) == 0 {
		return e
	}
	own, left := *e, t.HostPorts
	own.Ports = slices.Clone(e.Ports)
	for i := range own.Ports {
		p := &own.Ports[i]
		if p.PublishMode == swarm.PortConfigPublishModeHost && p.PublishedPort == 0 && len(left) > 0 {
			p.PublishedPort, left = left[0], left[1:]
		}
	}
	return &own
}
