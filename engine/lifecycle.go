package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"strings"
	"syscall"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/errdefs"
	"github.com/moby/sys/signal"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lag"
)

const (
	// startTime bounds the start of a container.
	startTime = time.Minute
	// stopTime is the default grace period between the stop signal and SIGKILL.
	stopTime = 10 * time.Second
)

// lifecycle starts, stops and removes containers, and follows each one while it runs.
type lifecycle struct {
	table    *containerTable
	runtimes *runtimes
	volumes  *volumes
	launcher *launcher
	health   healthChecker
	log      *slog.Logger
	// running are the goroutines that follow containers. The table's lock guards it, and the table's base ends them.
	running *errgroup.Group
}

// follow watches the containers that run now or are started later, in goroutines of g. Cancelling ctx ends those
// goroutines, but leaves the containers running.
func (l *lifecycle) follow(ctx context.Context, g *errgroup.Group) {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	l.running, l.table.base = g, ctx
	for _, c := range l.table.all {
		if c.Running {
			l.followLocked(c)
		}
	}
}

// ContainerStart implements Docker's container backend. It returns when the container runs, or has ended at once.
func (l *lifecycle) ContainerStart(ctx context.Context, name, checkpoint, _ string) error {
	if checkpoint != "" {
		return errdefs.NotImplemented(errors.New("the built-in container engine has no checkpoints"))
	}
	l.table.mu.Lock()
	c, err := l.table.findLocked(name)
	if err == nil && c.removing {
		err = errdefs.Conflict(fmt.Errorf("container %s is marked for removal and cannot be started", c.ID))
	}
	if err != nil {
		l.table.mu.Unlock()
		return err
	}
	if c.Running { // or an earlier request is still starting it
		l.table.mu.Unlock()
		return l.runtimes.explain(l.awaitStart(ctx, c))
	}
	c.Running, c.Stopped = true, false
	c.restarting = false
	c.Pid = 0
	c.Exit = shim.Exit{}
	c.IDs = l.runtimes.ids.Key()
	c.SharedLocks = true
	l.table.changeLocked(c)
	l.table.mu.Unlock()
	err = l.launcher.launch(ctx, c)
	l.table.mu.Lock()
	if err != nil {
		c.Running = false
		c.Exit = shim.Exit{Code: 127, Error: err.Error(), Finished: time.Now().UTC()}
		l.table.changeLocked(c)
		l.table.mu.Unlock()
		l.table.emit(c, events.ActionDie, map[string]string{"exitCode": "127"}) // it was listed as running
		if c.HostConfig.AutoRemove {                                            // `docker run --rm` waits for it
			err = errors.Join(err, l.ContainerRm(c.ID, &backend.ContainerRmConfig{RemoveVolume: true}))
		}
		return l.runtimes.explain(err)
	}
	l.followLocked(c)
	l.table.mu.Unlock()
	return l.runtimes.explain(l.awaitStart(ctx, c))
}

// awaitStart waits until a container runs. It returns an error if the container could not be started, but not if it has
// started and already exited.
func (l *lifecycle) awaitStart(ctx context.Context, c *ctr) error {
	ctx, cancel := lag.Process.WithTimeoutCause(ctx, startTime, errors.New("the container did not start in time"))
	defer cancel()
	return l.table.await(ctx, c, func() (bool, error) {
		if !c.Running && c.Pid == 0 && c.Exit.Error != "" {
			return true, errdefs.InvalidParameter(fmt.Errorf("start the container: %s", c.Exit.Error))
		}
		return c.Pid != 0 || !c.Running, nil
	})
}

// followLocked watches a container until it ends.
func (l *lifecycle) followLocked(c *ctr) {
	if l.running == nil {
		return // follow will
	}
	l.running.Go(func() error {
		health, stop := context.WithCancel(l.table.base)
		defer stop()
		forgotten := time.AfterFunc(math.MaxInt64, func() { l.table.emit(c, events.ActionUpdate, nil) })
		defer forgotten.Stop()
		exit, err := c.shim().Watch(l.table.base, func(pid int) {
			var first bool
			l.table.change(c, func() {
				first, c.Pid = c.Pid == 0, pid
				if first {
					c.Started = time.Now().UTC()
				}
			})
			if first {
				l.table.emit(c, events.ActionStart, nil)
			}
			l.running.Go(func() error { l.health.run(health, c); return nil })
		}, func() {
			l.table.change(c, func() {
				c.Exit.OOM, c.lostProcess = true, time.Now()
				forgotten.Reset(lossShown)
			})
			l.table.emit(c, events.ActionOOM, nil)
		}, func(program string) { l.warnOwners(c, program) })
		if err != nil {
			return nil // the engine stops, and the container keeps running
		}
		l.ended(c, exit)
		return nil
	})
}

// ended records the end of a container, and restarts it if its policy says so.
func (l *lifecycle) ended(c *ctr, exit shim.Exit) {
	if err := l.runtimes.endNative(c); err != nil {
		l.log.Warn("end a container that has lost its shim", "container", c.Name, "err", err)
	}
	l.table.mu.Lock()
	failed := c.mayLackAccess(exit)
	l.table.mu.Unlock()
	if failed && !l.runtimes.ids.Single() {
		exit.Error = c.blameBinds() // without the lock: they may be on a slow file system
	}
	l.table.mu.Lock()
	unreported := exit.OOM && !c.Exit.OOM
	c.Exit = exit
	c.settle()
	if failed && l.runtimes.ids.Single() {
		c.Exit.Error = c.blameUsers()
	}
	c.Running, c.Paused = false, false
	c.lastHealth, c.health = c.health, nil
	c.warning = ""
	c.lostProcess = time.Time{}
	c.launched.Store(nil) // it is large, and a stopped container rarely needs it
	mayRestart := !c.removed && !c.Stopped && c.Pid != 0
	again := mayRestart && wantsRestart(c.HostConfig.RestartPolicy, exit.Code, c.Restarts)
	c.restarting = again
	remove := c.HostConfig.AutoRemove && !again && !c.removed
	l.table.changeLocked(c)
	l.table.mu.Unlock()
	if unreported {
		l.table.emit(c, events.ActionOOM, nil)
	}
	l.table.emit(c, events.ActionDie, map[string]string{"exitCode": fmt.Sprint(exit.Code)})
	switch {
	case again:
		l.running.Go(func() error {
			backoff := ctxtime.Backoff{First: 100 * time.Millisecond, Max: time.Minute}
			if ctxtime.Sleep(l.table.base, backoff.Pause(c.Restarts)) != nil {
				return nil
			}
			l.table.mu.Lock()
			c.Restarts++
			wanted := c.restarting && !c.removed
			l.table.mu.Unlock()
			if wanted {
				if err := l.ContainerStart(l.table.base, c.ID, "", ""); err != nil {
					l.log.Warn("restart a container", "container", c.Name, "err", err)
				}
			}
			return nil
		})
	case remove:
		err := l.ContainerRm(c.ID, &backend.ContainerRmConfig{RemoveVolume: true})
		if err != nil && !cerrdefs.IsNotFound(err) { // its client may have been faster
			l.log.Warn("remove a container that has ended", "container", c.Name, "err", err)
		}
	}
}

// ContainerKill implements Docker's container backend.
func (l *lifecycle) ContainerKill(name, sig string) error {
	s := syscall.SIGKILL
	if sig != "" {
		var err error
		if s, err = signal.ParseSignal(sig); err != nil {
			return errdefs.InvalidParameter(err)
		}
	}
	if s == syscall.SIGKILL && l.cancelRestart(name) {
		return nil
	}
	l.table.mu.Lock()
	c, err := l.table.findLocked(name)
	if err == nil && !c.Running {
		err = errdefs.Conflict(fmt.Errorf("container %s is not running", c.ID))
	}
	if err == nil && s == syscall.SIGKILL {
		c.Stopped = true
	}
	resume := err == nil && c.Stopped && c.Paused
	l.table.mu.Unlock()
	if err != nil {
		return err
	}
	if resume { // a paused container cannot end
		if err := l.ContainerUnpause(c.ID); err != nil && !cerrdefs.IsConflict(err) {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTime)
	defer cancel()
	err = c.shim().Signal(ctx, s)
	if s == syscall.SIGKILL {
		err = l.awaitKilled(ctx, c, err)
	}
	if err != nil && !errors.Is(err, shim.ErrGone) {
		return err
	}
	l.table.emit(c, events.ActionKill, map[string]string{"signal": fmt.Sprint(int(s))})
	return nil
}

// awaitKilled waits for the end of a container that was sent SIGKILL; err is the result of sending it. It repeats the
// signal every second, because a container that is just starting may have no process yet.
func (l *lifecycle) awaitKilled(ctx context.Context, c *ctr, err error) error {
	for {
		once, cancel := context.WithTimeout(ctx, time.Second)
		running := l.table.awaitEnd(once, c)
		cancel()
		if running == nil {
			return nil
		}
		if errors.Is(running, errStopping) {
			return running
		}
		if ctx.Err() != nil {
			return errors.Join(err, running)
		}
		err = c.shim().Signal(ctx, syscall.SIGKILL)
	}
}

// ContainerStop implements Docker's container backend: the stop signal, and after the grace period SIGKILL.
func (l *lifecycle) ContainerStop(ctx context.Context, name string, o container.StopOptions) error {
	l.table.mu.Lock()
	c, err := l.table.findLocked(name)
	running := err == nil && c.Running
	if running {
		c.Stopped = true
	}
	l.table.mu.Unlock()
	if err != nil {
		return err
	}
	if !running {
		l.cancelRestart(c.ID)
		return nil
	}
	sig, grace := c.stopping(o)
	// The container stops even if the client does not wait for it.
	wait, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if grace >= 0 {
		wait, cancel = context.WithTimeout(wait, grace)
		defer cancel()
	}
	// A container that is just starting cannot receive the signal yet.
	_ = l.table.awaitProcess(wait, c)
	if err := l.ContainerKill(c.ID, sig); err != nil && !cerrdefs.IsConflict(err) {
		l.log.Debug("send the stop signal", "container", c.Name, "err", err)
	}
	if err := l.table.awaitEnd(wait, c); errors.Is(err, errStopping) {
		return err // an upgrade neither waits for the grace period nor cuts it short
	} else if err != nil {
		if err := l.ContainerKill(c.ID, "KILL"); err != nil && !cerrdefs.IsConflict(err) {
			return err
		}
	}
	l.table.emit(c, events.ActionStop, nil)
	return nil
}

// stopping returns the signal that stops a container, and its grace period, which is unlimited if negative.
func (c *ctr) stopping(o container.StopOptions) (sig string, grace time.Duration) {
	sig, grace = cmp.Or(o.Signal, c.Config.StopSignal, "SIGTERM"), stopTime
	if c.Config.StopTimeout != nil {
		grace = time.Duration(*c.Config.StopTimeout) * time.Second
	}
	if o.Timeout != nil {
		grace = time.Duration(*o.Timeout) * time.Second
	}
	return sig, grace
}

// ContainerRestart implements Docker's container backend.
func (l *lifecycle) ContainerRestart(ctx context.Context, name string, o container.StopOptions) error {
	if err := l.ContainerStop(ctx, name, o); err != nil {
		return err
	}
	return l.ContainerStart(ctx, name, "", "")
}

// ContainerWait implements Docker's container backend.
func (l *lifecycle) ContainerWait(
	ctx context.Context, name string, condition container.WaitCondition,
) (<-chan container.StateStatus, error) {
	c, err := l.table.find(name)
	if err != nil {
		return nil, err
	}
	out := make(chan container.StateStatus, 1)
	starts := l.table.current(c).Started
	go func() {
		var code int
		err := l.table.await(ctx, c, func() (bool, error) {
			code = c.Exit.Code
			switch condition {
			case container.WaitConditionRemoved:
				return c.removed, nil
			case container.WaitConditionNextExit:
				return !c.Running && !c.Started.Equal(starts), nil
			}
			return c.hasEndedLocked(), nil
		})
		out <- container.NewStateStatus(code, err)
	}()
	return out, nil
}

// ContainerRename implements Docker's container backend.
func (l *lifecycle) ContainerRename(old, name string) error {
	name = strings.TrimPrefix(name, "/")
	if !validName.MatchString(name) {
		return errdefs.InvalidParameter(fmt.Errorf("invalid container name (%s)", name))
	}
	l.table.mu.Lock()
	c, err := l.table.findLocked(old)
	if other := l.table.namedLocked(name); err == nil && other != nil {
		err = errdefs.Conflict(fmt.Errorf("the container name %q is already in use by container %q", name, other.ID))
	} else if err == nil {
		c.Name = name
		l.table.changeLocked(c)
	}
	l.table.mu.Unlock()
	if err == nil {
		l.table.emit(c, events.ActionRename, nil)
	}
	return err
}

// ContainerUpdate implements Docker's container backend: only the restart policy can be changed.
func (l *lifecycle) ContainerUpdate(name string, host *container.HostConfig) (out container.UpdateResponse, err error) {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	c, err := l.table.findLocked(name)
	if err != nil {
		return out, err
	}
	limits := host.Resources
	if p := limits.PidsLimit; p != nil && *p == 0 && c.HostConfig.PidsLimit == nil {
		limits.PidsLimit = nil // none, as before
	}
	for _, f := range reflect.ValueOf(limits).Fields() {
		if isSet(f) {
			return out, errdefs.NotImplemented(errors.New("the built-in container engine cannot change limits of a " +
				"container: run a new one"))
		}
	}
	if err := checkRestart(host.RestartPolicy, c.HostConfig.AutoRemove); err != nil {
		return out, errdefs.InvalidParameter(err)
	}
	if host.RestartPolicy.Name != "" {
		c.HostConfig.RestartPolicy = host.RestartPolicy
		l.table.changeLocked(c)
	}
	return out, nil
}

// ContainerPause and ContainerUnpause implement Docker's container backend.
func (l *lifecycle) ContainerPause(name string) error   { return l.setPaused(name, true) }
func (l *lifecycle) ContainerUnpause(name string) error { return l.setPaused(name, false) }

func (l *lifecycle) setPaused(name string, paused bool) error {
	c, err := l.table.find(name)
	if err != nil {
		return err
	}
	c.pausing.Lock()
	defer c.pausing.Unlock()
	l.table.mu.Lock()
	if !c.Running || c.Paused == paused || c.Direct {
		err = errdefs.Conflict(fmt.Errorf("container %s is %s", c.Name, c.stateLocked().Status))
	}
	stopped := c.StoppedBefore
	l.table.mu.Unlock()
	if err != nil {
		return err
	}
	do, action := "pause", events.ActionPause
	if !paused {
		do, action = "resume", events.ActionUnPause
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTime)
	defer cancel()
	switch first := l.table.nativePid(c); {
	case first == 0:
		if _, err := c.shim().Runtime(ctx, []string{do}); err != nil {
			return err
		}
	case paused:
		if stopped, err = shim.StopProcesses(ctx, first); err != nil {
			shim.ContinueProcesses(first, stopped)
			return fmt.Errorf("pause container %s: %w", name, err)
		}
	default:
		shim.ContinueProcesses(first, stopped)
		stopped = nil
	}
	l.table.change(c, func() { c.Paused, c.StoppedBefore = paused && c.Running, stopped })
	l.table.emit(c, action, nil)
	return nil
}
