package executor

import (
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// `docker network connect` adds a network to a running container with a separate task (state.AttachedTo). That task's
// sandbox joins the container's network namespace, and adds one device. The engine starts the sandbox in that
// namespace, so the node needs no privileges.

// joinSpec changes the spec of a sandbox that joins a container.
func (sb *taskSandbox) joinSpec(s *sandbox.Spec) {
	s.Joins = true
	ownFile := func(m container.MountPoint) bool { return m.Destination == "/etc/resolv.conf" }
	_, isAttached := sb.joined.Config.Labels[state.LabelAttached]
	if !isAttached && !slices.ContainsFunc(sb.joined.Mounts, ownFile) {
		s.ResolvConf = sb.joined.ResolvConfPath
		s.BesideEngine = true
	}
}

// configureJoin changes the container configuration of a sandbox that joins a container.
func (sb *taskSandbox) configureJoin(s sandbox.Spec, cfg *container.Config, host *container.HostConfig, info Engine) {
	cfg.Hostname = ""
	cfg.NetworkDisabled = false
	host.NetworkMode = container.NetworkMode("container:" + sb.joined.ID)
	if info.Podman { // it would not remove the user's container while the sandbox names it
		host.NetworkMode = container.NetworkMode(fmt.Sprintf("ns:/proc/%d/ns/net", sb.joined.State.Pid))
	}
	host.Sysctls = nil
	if s.HasIPv6() {
		host.Sysctls = map[string]string{"net.ipv6.conf.default.disable_ipv6": "0"}
	}
	if s.ResolvConf != "" { // at the same path, because the built-in engine mounts nothing for a sandbox
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: s.ResolvConf, Target: s.ResolvConf})
	}
}
