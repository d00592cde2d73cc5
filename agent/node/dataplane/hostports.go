package dataplane

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// HostPorts checks whether this node can publish a task's host-mode ports. A task that runs and cannot be reached would
// be worse than one that is tried elsewhere.
type HostPorts struct {
	Free   func(protocol string, port uint16, at []netip.Addr) error      // netstack.PortFree
	Holder func(ctx context.Context, protocol string, port uint16) string // executor.Executor.Publisher
}

// Permit implements worker.Config.Permit: it rejects a task if one of its host-mode ports cannot be opened. A large
// range is not checked: the task can do without some of its ports, and the data plane reports those.
func (h HostPorts) Permit(ctx context.Context, t state.AssignedTask) error {
	if t.EndpointSpec == nil {
		return nil
	}
	for _, p := range portrange.Singles(t.EndpointSpec.Ports) {
		if state.Ingress(p) || p.PublishedPort == 0 {
			continue
		}
		if p.PublishedPort < uint32(hostnet.MinPort()) && state.OwnNetworkOf(&t.Spec) != "" {
			continue // the engine opens it, and may have the privilege for it
		}
		protocol := string(state.Protocol(p))
		if err := h.Free(protocol, uint16(p.PublishedPort), t.PublishedAt(p)); err != nil {
			if name := h.Holder(ctx, protocol, uint16(p.PublishedPort)); name != "" {
				return fmt.Errorf("host-mode %w for container %s", err, name)
			}
			return fmt.Errorf("host-mode %w", err)
		}
	}
	return nil
}
