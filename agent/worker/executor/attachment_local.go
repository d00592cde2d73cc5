package executor

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// An attached container can be in networks of the engine, too. The engine connects its sandbox to these, and the
// sandbox adds the swarm's devices beside the engine's. The engine's name server knows the local names, and passes all
// other queries on to the node's.

// More labels in the ContainerSpec of an attachment.
const (
	localLabel     = "local"      // AttachedContainer.Local as JSON
	interfaceLabel = "interface." // and the ID of a network
)

// LocalNetworks returns the engine's networks that an attachment's task is in; none for other tasks.
func LocalNetworks(t *swarm.TaskSpec) (local []state.AttachedNetwork) {
	if t.NetworkAttachmentSpec != nil && t.ContainerSpec != nil {
		_ = json.Unmarshal([]byte(t.ContainerSpec.Labels[localLabel]), &local) // most have no such label
	}
	return local
}

// attachmentDevices names the devices of an attachment. A device gets the name that the user chose, or else the next
// free ethN after the engine's own devices.
func (sb *taskSandbox) attachmentDevices(all []sandbox.DeviceSpec) []sandbox.DeviceSpec {
	if len(sb.task.Spec.Networks) == 0 && sb.task.EndpointSpec == nil {
		return nil // disconnected from all networks: the ingress device must not give it a route to the outside
	}
	for i := range all {
		all[i].Name = sb.task.Spec.ContainerSpec.Labels[interfaceLabel+all[i].NetworkID]
	}
	next := len(LocalNetworks(&sb.task.Spec))
	for i := range all {
		for ; all[i].Name == ""; next++ {
			name := fmt.Sprintf("eth%d", next)
			if !slices.ContainsFunc(all, func(d sandbox.DeviceSpec) bool { return d.Name == name }) {
				all[i].Name = name
			}
		}
	}
	return all
}

// configureLocal prepares a sandbox for networks of the engine.
func (sb *taskSandbox) configureLocal(host *container.HostConfig) {
	local := LocalNetworks(&sb.task.Spec)
	if len(local) == 0 {
		return
	}
	// Drop the first option, ndots:0. With it, some engines would not forward queries for short names.
	host.DNSOptions = host.DNSOptions[1:]
	host.DNS = []string{sandbox.SecondDNSAddr}
	host.NetworkMode = container.NetworkMode(local[0].Name)
	for _, key := range []string{"net.ipv6.conf.all.disable_ipv6", "net.ipv6.conf.default.disable_ipv6"} {
		if _, own := sb.task.Spec.ContainerSpec.Sysctls[key]; !own && host.Sysctls[key] == "1" {
			delete(host.Sysctls, key) // the engine decides that for its devices
		}
	}
}

// connectLocal connects a sandbox that has not started yet to the engine's networks that the container asks for. The
// sandbox gets the container's name and aliases there.
func (sb *taskSandbox) connectLocal(ctx context.Context, id string) error {
	if sb.joined != nil {
		return nil // the container is in them already
	}
	for i, n := range LocalNetworks(&sb.task.Spec) {
		e := &network.EndpointSettings{}
		if n.Name != network.NetworkBridge { // the default bridge supports no aliases
			e.Aliases = append(n.Aliases, sb.task.Task.ServiceName)
		}
		for _, addr := range n.Addrs {
			if e.IPAMConfig == nil {
				e.IPAMConfig = &network.EndpointIPAMConfig{}
			}
			if addr.Is4() {
				e.IPAMConfig.IPv4Address = addr.String()
			} else {
				e.IPAMConfig.IPv6Address = addr.String()
			}
		}
		if i == 0 { // it was created in that one, without these settings
			if err := sb.engine.api.NetworkDisconnect(ctx, n.Name, id, false); err != nil {
				return wrap("prepare network "+n.Name, err)
			}
		}
		if err := sb.engine.api.NetworkConnect(ctx, n.Name, id, e); err != nil {
			return wrap("connect to network "+n.Name, err)
		}
	}
	return nil
}
