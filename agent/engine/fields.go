package engine

import (
	"errors"
	"fmt"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"github.com/moby/sys/signal"
)

// check rejects what this engine cannot do, by name.
func (e *Engine) check(cfg *container.Config, host *container.HostConfig) error {
	n := host.NetworkMode
	switch {
	case host.Privileged:
		return refuse("privileged containers", "use a node with Docker")
	case len(host.Devices) > 0 && !e.isSandbox(cfg.Image):
		return refuse("devices", "use a node with Docker")
	case !n.IsNone() && !n.IsHost() && !n.IsContainer() && !cfg.NetworkDisabled:
		return refuse("bridge networks", "use --network host, or an attachable network of the swarm")
	case host.PidMode.IsHost(), host.PidMode.IsContainer(), host.IpcMode.IsHost(), host.IpcMode.IsContainer():
		return refuse("namespaces shared with others", "leave out --pid and --ipc")
	}
	if cfg.StopSignal != "" {
		if _, err := signal.ParseSignal(cfg.StopSignal); err != nil {
			return errdefs.InvalidParameter(err)
		}
	}
	if err := checkHosts(host.ExtraHosts); err != nil {
		return errdefs.InvalidParameter(err)
	}
	return e.checkLimits(host.Resources)
}

// ContainerUpdate implements Docker's container backend: only the restart policy can be changed.
func (e *Engine) ContainerUpdate(name string, host *container.HostConfig) (container.UpdateResponse, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c, err := e.findLocked(name)
	if err != nil {
		return container.UpdateResponse{}, err
	}
	if host.Memory != 0 || host.NanoCPUs != 0 || host.CPUQuota != 0 || host.PidsLimit != nil && *host.PidsLimit != 0 {
		return container.UpdateResponse{}, errdefs.NotImplemented(errors.New("the built-in container engine cannot " +
			"change limits of a container: run a new one"))
	}
	if host.RestartPolicy.Name != "" {
		c.HostConfig.RestartPolicy = host.RestartPolicy
		e.changeLocked(c)
	}
	return container.UpdateResponse{}, nil
}

const useDocker = "use a node with Docker"

// refuse returns the error for something that the engine does not have.
func refuse(what, instead string) error {
	return errdefs.NotImplemented(fmt.Errorf("the built-in container engine has no %s: %s", what, instead))
}
