package validate

import (
	"fmt"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/apierr"
)

// Settings that nothing in the swarm would apply are rejected by name, so that no user relies on them. The error says
// what to do instead.

// unsupportedService returns an error for the first such setting in a spec.
func unsupportedService(s *swarm.ServiceSpec) error {
	for _, f := range []func(*swarm.ServiceSpec) string{
		unsupportedRuntime, unsupportedContainer, unsupportedEndpoint,
	} {
		if what := f(s); what != "" {
			return apierr.NotSupported("service %s: %s", s.Name, what)
		}
	}
	return nil
}

func unsupportedRuntime(s *swarm.ServiceSpec) string {
	switch {
	case s.TaskTemplate.PluginSpec != nil || s.TaskTemplate.Runtime == swarm.RuntimePlugin:
		return "plugins do not run as services: install them at the nodes' engines (docker plugin install)"
	case s.TaskTemplate.NetworkAttachmentSpec != nil || s.TaskTemplate.Runtime == swarm.RuntimeNetworkAttachment:
		return "a network attachment is no service: start a container in the network (docker run --network)"
	}
	return ""
}

func unsupportedContainer(s *swarm.ServiceSpec) string {
	c := s.TaskTemplate.ContainerSpec
	switch {
	case c == nil:
		return ""
	case c.Privileges != nil && c.Privileges.CredentialSpec != nil:
		return "a credential spec (--credential-spec) is for Windows containers, which are not supported"
	case !c.Isolation.IsDefault():
		return fmt.Sprintf("isolation %q is for Windows containers, which are not supported", c.Isolation)
	}
	for _, m := range c.Mounts {
		if m.Type == mount.TypeNamedPipe {
			return "named pipes (type=npipe) are for Windows containers, which are not supported"
		}
	}
	return ""
}

func unsupportedEndpoint(s *swarm.ServiceSpec) string {
	if s.EndpointSpec != nil {
		for _, p := range s.EndpointSpec.Ports {
			if Lowercase(p.Protocol) == swarm.PortConfigProtocolSCTP {
				return "SCTP ports cannot be published: only tcp and udp can"
			}
		}
	}
	for _, n := range s.TaskTemplate.Networks {
		if len(n.DriverOpts) > 0 {
			return "networks of the swarm have no driver options for a single service: leave out driver-opt"
		}
	}
	return ""
}
