package executor

import (
	"cmp"
	"fmt"
	"maps"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A service may use one of the engine's own networks (state.OwnNetworkOf). Its task still has a sandbox, for secrets
// and configs. But the task's container runs outside of it, and the engine provides network, names and published ports.

// checkOwnNetwork rejects ports that clients cannot reach: rootless Docker's host network is a separate namespace.
// The built-in engine and Podman use the machine's network, with or without root.
func checkOwnNetwork(own string, e *swarm.EndpointSpec, info Engine) error {
	publishes := e != nil && len(e.Ports) > 0
	isRootlessDocker := !info.Builtin() && !info.Podman && hasSecurityOption(info.Info, "rootless")
	if publishes && own == network.NetworkHost && isRootlessDocker {
		return reason.Errorf("this node's engine is rootless Docker: its host network is a namespace of its own, "+
			"where nobody reaches port %d; publish it from a network of the swarm", e.Ports[0].TargetPort)
	}
	return nil
}

// joinOwnNetwork configures a container for one of the engine's own networks.
func (c *controller) joinOwnNetwork(
	own string, spec *swarm.ContainerSpec, cfg *container.Config, host *container.HostConfig,
) {
	host.NetworkMode = container.NetworkMode(own)
	cfg.Hostname = spec.Hostname
	host.Sysctls = spec.Sysctls
	if own != network.NetworkHost {
		cfg.Hostname = cmp.Or(spec.Hostname, c.task.Task.Hostname)
		host.Sysctls = lowPorts()
		maps.Copy(host.Sysctls, spec.Sysctls)
	}
	for _, line := range spec.Hosts {
		fields := strings.Fields(line)
		for _, name := range fields[min(1, len(fields)):] {
			host.ExtraHosts = append(host.ExtraHosts, name+":"+fields[0])
		}
	}
	if d := spec.DNSConfig; d != nil {
		host.DNS = d.Nameservers
		host.DNSSearch = d.Search
		host.DNSOptions = d.Options
	}
	if e := c.task.EndpointSpec; e != nil && own == network.NetworkBridge {
		cfg.ExposedPorts, host.PortBindings = nat.PortSet{}, nat.PortMap{}
		at := ""
		if a := c.publishAddr; a.IsValid() && !a.IsUnspecified() {
			at = a.String()
		}
		for _, p := range e.Ports {
			inside := nat.Port(fmt.Sprintf("%d/%s", p.TargetPort, p.Protocol))
			cfg.ExposedPorts[inside] = struct{}{}
			for _, ip := range state.PublishedIPs(c.task.ServiceLabels, p, at) {
				binding := nat.PortBinding{HostIP: ip, HostPort: fmt.Sprint(p.PublishedPort)}
				host.PortBindings[inside] = append(host.PortBindings[inside], binding)
			}
		}
	}
}

// joinTask configures the container of a tool for the network of the task beside which it runs. It cannot change that
// task's files in /etc.
func (c *controller) joinTask(host *container.HostConfig, info Engine) {
	other := taskSandbox{dirs: c.sandbox.dirs, id: c.task.Task.Beside}
	host.NetworkMode = container.NetworkMode("container:" + sandboxName(other.id))
	mountEtcFiles(host, other.etcMounts(&swarm.ContainerSpec{ReadOnly: true}, nil), info.Info)
}
