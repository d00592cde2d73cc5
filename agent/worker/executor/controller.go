package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

var (
	errGone      = reason.Errorf("the task's container is gone")
	errUnhealthy = reason.Errorf("dockerexec: unhealthy container") // Swarm's text
	errMemory    = reason.Errorf("out of memory: the container reached its memory limit, or the node ran out")
)

// controller runs the container of one task.
type controller struct {
	owner          identity
	engine         *engineClient
	containers     *containers
	events         *eventWatcher
	images         *imageFetcher
	content        *contentSource
	secretEnv      *secretEnvBinary
	engineVolumes  *engineVolumes
	versions       *volumeVersions
	remover        *taskRemover
	clusterVolumes ClusterVolumes
	nodeName       func() string // Config.Renamed
	publishAddr    netip.Addr
	healthy        *healthyServices

	id      string
	name    string
	task    state.AssignedTask
	log     *slog.Logger
	sandbox taskSandbox
	volumes taskVolumes // without an image; see withImage
	status  statusCache

	mounted bool        // this process has mounted the cluster volumes
	image   engineImage // zero before Prepare
	// watched is set if this process has seen the container run, and the engine has answered ever since.
	watched bool
	// postStarted and preStopped are set once this process has run those hooks. preStopErr waits for Shutdown to report
	// it.
	postStarted, preStopped bool
	preStopErr              error
	// outdated is set while the container is created again with other versions of its volumes.
	outdated bool
	// stopped is set once this process has stopped the running container, and adopted once it has looked for unnamed
	// volumes to adopt (unnamed_adopt.go).
	stopped, adopted bool
	// notedDirectories is set once it has recorded the directories with the task's data (directories.go).
	notedDirectories bool
	// slow is set once the starting task has failed its health checks. patience fires when it has to be judged again.
	slow     bool
	patience <-chan time.Time
	reprieve reprieve
	checks   podmanChecks
}

// Prepare implements worker.Controller.
func (c *controller) Prepare(ctx context.Context) error {
	spec, err := c.expand(ctx)
	if err != nil {
		return err
	}
	found, sb, err := c.inspectAll(ctx, spec)
	if err != nil {
		return err
	}
	if found != nil {
		dead := c.sandbox.check(ctx, sb)
		if dead == nil {
			return c.sandbox.attach(ctx)
		}
		// The container joined a namespace that is gone: create both again.
		if err := c.containers.remove(ctx, found.ID); err != nil {
			return err
		}
	}
	if c.image.name == "" {
		if c.image, err = c.images.fetch(ctx, imagecopy.Name(spec.Image), c.task.RegistryAuth); err != nil {
			return err
		}
	}
	if err := c.fetchProjectFiles(ctx, spec); err != nil {
		return err
	}
	// A task that waits here leaves its predecessor running, and does not claim the volume.
	if err := c.awaitData(ctx, spec); err != nil {
		return err
	}

	if err := worker.AwaitTurn(ctx); err != nil {
		return err
	}
	if err := c.sandbox.ensure(ctx, spec, sb); err != nil {
		return err
	}
	// The container is created while the sandbox sets up its devices.
	var g errgroup.Group
	g.Go(func() error { return c.sandbox.attach(ctx) })
	g.Go(func() error { return c.create(ctx, spec) })
	return g.Wait()
}

// inspectAll looks for the task's container, its sandbox and its image, at the same time.
func (c *controller) inspectAll(
	ctx context.Context, spec *swarm.ContainerSpec,
) (found, sb *container.InspectResponse, err error) {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		found, err = c.inspect(ctx)
		return err
	})
	g.Go(func() (err error) {
		sb, err = c.sandbox.inspect(ctx)
		return err
	})
	g.Go(func() (err error) {
		c.image, err = c.images.lookup(ctx, imagecopy.Name(spec.Image))
		return err
	})
	err = g.Wait()
	return found, sb, err
}

// create creates the task's container.
func (c *controller) create(ctx context.Context, spec *swarm.ContainerSpec) error {
	info, err := c.engine.info(ctx)
	if err != nil {
		return err
	}
	if err := c.checkEngine(spec, info); err != nil {
		return err
	}
	own := state.OwnNetworkOf(&c.task.Spec)
	if own == "" {
		if err := c.sandbox.writeEtcFiles(ctx, spec, c.sandbox.dirs.of(c.id)); err != nil {
			return err
		}
	}
	content, err := c.writeContent(ctx, spec)
	if err != nil {
		return err
	}
	devices, err := c.mountClusterVolumes(ctx, spec)
	if err != nil {
		return err
	}
	if spec, err = c.prepareVolumes(ctx, spec); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if len(state.Binds(spec)) > 0 {
		defer c.engineVolumes.changed() // the engine may create their directories
	}
	cfg, host := c.containerConfig(spec), c.hostConfig(spec)
	host.Devices = devices
	if err := c.addDevices(host, info); err != nil {
		return err
	}
	if effective, ignored := c.engine.effectiveSpec(&c.task, info); len(ignored) > 0 {
		c.log.Warn("the task runs without options that the engine does not support", "options", ignored)
		host.LogConfig.Config = cmp.Or(effective.LogDriver, &swarm.Driver{}).Options
	}
	program, err := c.addSecretVariables(ctx, spec, cfg)
	if err != nil {
		return err
	}
	content = append(content, program...)
	if info.Builtin() {
		c.tellBuiltin(spec, cfg, host)
	}
	switch {
	case c.task.Task.Beside != "" && own == network.NetworkNone:
		c.joinTask(host, info)
	case own != "":
		c.joinOwnNetwork(own, spec, cfg, host)
		mountEtcFiles(host, content, info.Info)
	default:
		mountEtcFiles(host, append(c.sandbox.etcMounts(spec, content), content...), info.Info)
	}
	if info.Podman && own == "" {
		cfg.Hostname = c.sandbox.hostname(spec) // Docker uses the sandbox's, and accepts no other
	}
	if err := c.raiseOpenFiles(ctx, host, info); err != nil {
		return err
	}
	return c.createContainer(ctx, cfg, host, info)
}

// createContainer creates the task's container from its finished configuration.
func (c *controller) createContainer(
	ctx context.Context, cfg *container.Config, host *container.HostConfig, info Engine,
) error {
	made, err := c.createAdapted(ctx, cfg, host, info, func() (container.CreateResponse, error) {
		return c.createWithLogLimit(ctx, cfg, host, info)
	})
	if cerrdefs.IsConflict(err) {
		found, inspectErr := c.inspect(ctx)
		if inspectErr != nil {
			return inspectErr
		}
		if found != nil {
			return nil // from an earlier attempt that was interrupted
		}
	}
	if err != nil {
		return wrap("create container", err)
	}
	for _, w := range made.Warnings {
		c.log.Warn("the engine warns about the task's container", "warning", w)
	}
	c.status.put(swarm.ContainerStatus{ContainerID: made.ID})
	return nil
}

// Start implements worker.Controller.
func (c *controller) Start(ctx context.Context) error { return c.withRightVersions(ctx, c.start) }

// withRightVersions calls start. If the container has the wrong versions of its volumes, it creates it again first.
func (c *controller) withRightVersions(ctx context.Context, start func(context.Context) error) error {
	if !c.outdated {
		if err := start(ctx); !errors.Is(err, errOtherVersion) {
			return err
		}
	}
	if err := c.recreate(ctx); err != nil {
		return err
	}
	return start(ctx)
}

// start starts the container if necessary, runs its post_start hooks, and waits until it is healthy or has ended.
func (c *controller) start(ctx context.Context) error {
	kicked, stop := c.events.watch(c.id)
	defer stop()
	found, err := c.inspect(ctx)
	if err != nil {
		return err
	}
	if found == nil {
		return cmp.Or(c.interrupted(ctx, nil), errGone)
	}
	if needsStart(found.State) {
		if c.image.id != "" && found.Image != c.image.id {
			return fmt.Errorf("the name %s was given to another image while the container was made", c.image.name)
		}
		if !c.sandbox.attached { // an earlier process has prepared it
			if err := c.interrupted(ctx, found.State); err != nil {
				return err
			}
		}
		if err := c.sandbox.attach(ctx); err != nil {
			return err
		}
		if err := c.remountClusterVolumes(ctx); err != nil {
			return err
		}
		if err := worker.AwaitTurn(ctx); err != nil { // only a repeated attempt has none yet
			return err
		}
		if err := c.startWithVersions(ctx, found, func() error { return c.startAlone(ctx, found) }); err != nil {
			return err
		}
		c.watched = true
	}
	worker.EndTurn(ctx)

	if err := c.postStart(ctx, found.ID); err != nil {
		return err
	}
	defer c.runHealthChecks(ctx)()
	for {
		c.patience = nil
		done, err := c.started(ctx)
		if done || err != nil {
			if slices.ContainsFunc(found.Mounts, unnamed) {
				c.engineVolumes.changed()
			}
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-kicked:
		case <-c.patience:
		}
	}
}

// needsStart reports whether a container has yet to be started. That includes the state "running" without a process ID:
// the built-in engine is then still busy with an earlier start, which may yet fail.
func needsStart(st *container.State) bool {
	return st.Status == container.StateCreated || (st.Status == container.StateRunning && st.Pid == 0)
}

// started reports whether a container that was started counts as running.
func (c *controller) started(ctx context.Context) (bool, error) {
	found, err := c.inspectBoth(ctx)
	if err != nil {
		return false, err
	}
	if !found.State.Running {
		if exitError(found.State, nil) == nil {
			return true, c.exitedEarly(ctx, found)
		}
		return true, c.ended(ctx, found.State)
	}
	if err := c.sandbox.attach(ctx); err != nil {
		return false, err
	}
	h := healthOf(found.State)
	if h == nil || h.Status == container.Healthy {
		c.status.put(statusOf(found))
		return true, nil
	}
	c.patience = recheck(found)
	if c.reprieve.condemns(found) {
		return false, c.unhealthyAtStart(ctx, found)
	}
	return false, nil
}

// Wait implements worker.Controller.
func (c *controller) Wait(ctx context.Context) error {
	c.status.take()
	c.healthy.note(c.task.Task.ServiceID)
	kicked, stop := c.events.watch(c.id)
	defer stop()
	defer c.runHealthChecks(ctx)()
	var warning string
	for {
		found, err := c.inspectBoth(ctx)
		if err != nil {
			return err
		}
		switch {
		case found.State.Status == container.StateCreated:
			return cmp.Or(c.interrupted(ctx, found.State), reason.Errorf("the task's container was never started"))
		case !found.State.Running:
			return c.ended(ctx, found.State)
		case c.reprieve.condemns(found):
			return c.unhealthy(ctx, unhealthyError(found.State))
		case found.State.Error != warning: // other engines keep the error of a start that has failed before
			if info, err := c.engine.info(ctx); err == nil && info.Builtin() {
				warning = found.State.Error
				worker.Warn(ctx, warning)
			}
		}
		if err := c.sandbox.attach(ctx); err != nil {
			return err
		}
		c.noteDirectories(ctx)
		_ = c.adoptUnnamed(ctx, found) // the next round tries again
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-kicked:
		case <-recheck(found):
		}
	}
}

// inspectBoth inspects the task's container and its sandbox. If the sandbox is dead, it stops the container.
func (c *controller) inspectBoth(ctx context.Context) (*container.InspectResponse, error) {
	var found *container.InspectResponse
	var err, dead error
	var wg sync.WaitGroup
	wg.Go(func() { dead = c.sandbox.alive(ctx) })
	found, err = c.inspect(ctx)
	wg.Wait()
	if err != nil {
		c.watched = false
		return nil, err
	}
	if found == nil {
		return nil, cmp.Or(c.interrupted(ctx, nil), errGone)
	}
	if !found.State.Running {
		return found, nil
	}
	c.watched = true
	if dead == nil || !errors.Is(dead, errSandboxDied) {
		return found, dead
	}
	// The engine may be stopping both. Then the task's own end is the better answer.
	if again, err := c.inspect(ctx); err == nil && again != nil && !again.State.Running {
		return again, nil
	}
	if err := c.stop(ctx); err != nil {
		return nil, err
	}
	return nil, cmp.Or(c.interrupted(ctx, found.State), dead)
}

// exitError returns a *worker.ExitError for a container that has ended, or nil after exit code 0 without any error.
func exitError(st *container.State, cause error) error {
	if cause == nil && st.Error != "" {
		cause = errors.New(st.Error)
	}
	if cause == nil && st.OOMKilled && st.ExitCode != 0 { // a program can survive the loss of a child
		cause = errMemory
	}
	if st.ExitCode == 0 && cause == nil {
		return nil
	}
	return &worker.ExitError{Code: st.ExitCode, Cause: cause}
}

// Remove implements worker.Controller.
func (c *controller) Remove(ctx context.Context) error {
	c.status.take()
	c.sandbox.attached = false
	return c.remover.remove(ctx, c.id)
}

// inspect inspects the task's container; nil if there is none.
func (c *controller) inspect(ctx context.Context) (*container.InspectResponse, error) {
	found, err := c.containers.inspectOwn(ctx, c.name, c.id)
	if found != nil {
		c.checks.addHung(found)
	}
	return found, err
}
