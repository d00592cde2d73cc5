package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"

	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/engine/cgroup"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// launcher translates a container into the configurations of its shim and its runtime, and starts the shim.
type launcher struct {
	table    *containerTable
	runtimes *runtimes
	ids      userns.IDs
	images   *imageStore
	volumes  *volumes
	log      *slog.Logger
	appArmor appArmor
}

// launch starts the container's shim, in namespaces of its own or in another container's.
func (l *launcher) launch(ctx context.Context, c *ctr) error {
	c.files.Lock()
	defer c.files.Unlock()
	if err := l.runtimes.endNative(c); err != nil {
		return err
	}
	release, err := shim.Hold(c.dir) // before Clean, which also admits the late shim of a cancelled start
	if err != nil {
		return err
	}
	defer release()
	if err := shim.Clean(c.dir); err != nil {
		return err
	}
	spec, err := l.shimSpec(c)
	if err != nil {
		return err
	}
	if err := spec.Write(c.dir); err != nil {
		return err
	}
	c.launched.Store(&spec)
	if spec.Plain == nil {
		l.appArmor.load(ctx, l.log)
	}
	pid, err := l.startShim(ctx, c, spec)
	if err != nil {
		return err
	}
	if err := scoreShim(c, &spec, pid); err != nil { // a shim that has failed already reports why
		l.log.Debug("set the OOM score of a shim", "container", c.Name, "err", err)
	}
	if spec.Native != nil {
		if err := raiseLimits(c, pid); err != nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
			return err
		}
	}
	if spec.Unit == "" {
		return nil
	}
	if err := cgroup.Find().StartScope(ctx, spec.Unit, "container "+c.Name, pid, c.build); err != nil {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		return fmt.Errorf("make a control group for the container: %w", err)
	}
	return nil
}

func (l *launcher) startShim(ctx context.Context, c *ctr, spec shim.Spec) (pid int, err error) {
	if n := c.HostConfig.NetworkMode; n.IsContainer() && spec.Plain == nil {
		other, err := l.table.find(n.ConnectedContainer())
		if err != nil {
			return 0, err
		}
		// The other container's shim starts this shim, from its own binary and with its own user IDs.
		if l.table.current(other).IDs != l.ids.Key() {
			return 0, errdefs.Conflict(fmt.Errorf("container %s, whose network this one joins, is from before the "+
				"node's change of users: start it again", other.Name))
		}
		if pid, err = other.shim().Spawn(ctx, c.dir); err != nil {
			return 0, errdefs.Conflict(fmt.Errorf("join the namespaces of container %s: %w", other.Name, err))
		}
		return pid, nil
	}
	return shim.Start(c.dir, namespaces(!c.HostConfig.NetworkMode.IsHost()), &l.ids)
}

// attend follows a container that the engine does not list, and returns when it runs. stop kills it, and returns how it
// has ended; it may be called again.
func (c *ctr) attend() (stop func() (shim.Exit, error), err error) {
	started, ended := make(chan struct{}), make(chan shim.Exit, 1)
	go func() {
		exit, _ := c.shim().Follow(context.Background(), func(pid int) {
			c.Pid, c.Running = pid, true
			close(started)
		})
		ended <- exit
	}()
	select {
	case <-started:
	case exit := <-ended:
		return nil, errors.New(cmp.Or(exit.Error, fmt.Sprint("it has ended with code ", exit.Code)))
	}
	return sync.OnceValues(func() (shim.Exit, error) {
		ctx, cancel := context.WithTimeout(context.Background(), startTime)
		defer cancel()
		err := c.shim().Signal(ctx, syscall.SIGKILL) // fails if it is just ending
		select {
		case exit := <-ended:
			return exit, nil
		case <-ctx.Done():
			return shim.Exit{}, fmt.Errorf("end the container: %w", cmp.Or(err, ctx.Err()))
		}
	}), nil
}

// namespaces returns the attributes that start a shim in new mount, IPC and UTS namespaces, and with network also in a
// new network namespace. The user namespace is added by shim.Start.
func namespaces(network bool) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS}
	if network {
		attr.Cloneflags |= syscall.CLONE_NEWNET
	}
	return attr
}
