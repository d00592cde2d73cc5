package engine

import (
	"context"
	"fmt"
	"syscall"

	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/agent/engine/runsc"
	"github.com/meshswarm/meshswarm/agent/engine/shim"
	"github.com/meshswarm/meshswarm/agent/userns"
)

// launch starts the container's shim, in namespaces of its own or in another container's.
func (e *Engine) launch(ctx context.Context, c *ctr) error {
	if err := e.endNative(c); err != nil {
		return err
	}
	if err := shim.Clean(c.dir); err != nil {
		return err
	}
	spec, err := e.shimSpec(c)
	if err != nil {
		return err
	}
	if err := spec.Write(c.dir); err != nil {
		return err
	}
	pid, err := e.startShim(ctx, c)
	if err != nil || spec.Unit == "" {
		return err
	}
	if err := findSystemd().startScope(ctx, spec.Unit, "container "+c.Name, pid); err != nil {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		return fmt.Errorf("make a control group for the container: %w", err)
	}
	return nil
}

func (e *Engine) startShim(ctx context.Context, c *ctr) (pid int, err error) {
	if n := c.HostConfig.NetworkMode; n.IsContainer() {
		other, err := e.find(n.ConnectedContainer())
		if err != nil {
			return 0, err
		}
		if pid, err = other.shim().Spawn(ctx, c.dir); err != nil {
			return 0, errdefs.Conflict(fmt.Errorf("join the namespaces of container %s: %w", other.Name, err))
		}
		return pid, nil
	}
	return shim.Start(c.dir, namespaces(!c.HostConfig.NetworkMode.IsHost()), &e.ids)
}

// Obstacle returns why this machine does not let the engine start containers, or nil. Once it has found none, it only
// looks again after a start has failed.
func (e *Engine) Obstacle() error {
	if e.allowed.Load() {
		return nil
	}
	err := CheckMachine(e.native == nil)
	e.allowed.Store(err == nil)
	return err
}

// CheckMachine returns why this process could not start containers, with gVisor or with another runtime.
func CheckMachine(gVisor bool) error {
	if err := userns.Check(); err != nil || !gVisor {
		return err
	}
	return runsc.CheckExecMem()
}

// explain puts the machine's reason, if there is one, before the error of a container's start.
func (e *Engine) explain(failure error) error {
	if failure == nil {
		return nil
	}
	e.allowed.Store(false)
	if err := e.Obstacle(); err != nil {
		return fmt.Errorf("%v (`meshswarm doctor` says what to do): %w", err, failure)
	}
	return failure
}

// namespaces are those of a container that shares none, besides its user namespace.
func namespaces(network bool) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS}
	if network {
		attr.Cloneflags |= syscall.CLONE_NEWNET
	}
	return attr
}
