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

// Check returns why this machine does not let the engine start containers, if it does not. It runs a process.
func (e *Engine) Check() error {
	err := userns.Check()
	if err == nil && e.native == nil {
		err = runsc.CheckExecMem()
	}
	if err != nil {
		return fmt.Errorf("%w (`meshswarm doctor` says what to do)", err)
	}
	return nil
}

// explain puts the machine's reason, if there is one, before the error of a container's start.
func (e *Engine) explain(failure error) error {
	if failure == nil {
		return nil
	}
	if err := e.Check(); err != nil {
		return fmt.Errorf("%v: %w", err, failure)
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
