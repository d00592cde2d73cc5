package executor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// Labels in the ContainerSpec of an attachment.
const (
	sandboxLabel = "sandbox"
	startedLabel = state.LabelStarted
)

// AttachmentSpec returns the spec of an attachment's task.
func AttachmentSpec(a state.AttachedContainer) swarm.TaskSpec {
	labels := map[string]string{sandboxLabel: a.Sandbox, startedLabel: a.Started}
	maps.Copy(labels, a.PublishAt)
	if a.MachineClosed {
		labels[state.LabelMachineClosed] = "true"
	}
	for id, name := range a.Interfaces {
		labels[interfaceLabel+id] = name
	}
	if len(a.Local) > 0 {
		text, _ := json.Marshal(a.Local) // plain data
		labels[localLabel] = string(text)
	}
	if a.Joins {
		a.Container += "/" + a.Networks[0].ID
	}
	return swarm.TaskSpec{
		Runtime:               swarm.RuntimeNetworkAttachment,
		NetworkAttachmentSpec: &swarm.NetworkAttachmentSpec{ContainerID: a.Container},
		ContainerSpec: &swarm.ContainerSpec{
			Hostname: a.Hostname, Hosts: a.Hosts, DNSConfig: a.DNS, Sysctls: a.Sysctls,
			Labels: labels,
		},
	}
}

const (
	// startTimeout is how long a container may take to start after its network is ready.
	startTimeout = time.Minute
	// oldSandboxTimeout is how long the removal of the container's previous sandbox may take.
	oldSandboxTimeout = 15 * time.Second
	oldSandboxPoll    = 50 * time.Millisecond
)

var errNeverStarted = errors.New("the container was not started")

// attachmentController runs an attachment: a task without a service that connects a user's own container to the swarm's
// networks (docker run --network, docker network connect). It manages only the sandbox, and ends with the container.
type attachmentController struct {
	api        *client.Client
	owner      identity
	containers *containers
	events     *eventWatcher
	network    *sandboxNetwork
	remover    *taskRemover
	dirs       attachedDirs

	sandbox   taskSandbox
	container string // ID
	started   string // the container's StartedAt when the task was created
	joins     bool   // the sandbox joins the running container's namespace; see attachment_join.go
}

// namesContainer reports whether the spec of an attachment names both a container and its sandbox.
func namesContainer(t *swarm.TaskSpec) bool {
	if t.ContainerSpec == nil || t.NetworkAttachmentSpec == nil {
		return false
	}
	return t.NetworkAttachmentSpec.ContainerID != "" && t.ContainerSpec.Labels[sandboxLabel] != ""
}

// Prepare implements worker.Controller.
func (a *attachmentController) Prepare(ctx context.Context) error {
	if err := a.awaitOldSandbox(ctx); err != nil {
		return err
	}
	sb, err := a.sandbox.inspect(ctx)
	if err != nil {
		return err
	}
	if a.joins {
		a.sandbox.joined, err = a.find(ctx)
		if err != nil || a.sandbox.joined == nil {
			return cmp.Or(err, errGone)
		}
	}
	if err := a.sandbox.ensure(ctx, a.sandbox.task.Spec.ContainerSpec, sb); err != nil {
		return err
	}
	if err := a.sandbox.attach(ctx); err != nil {
		return err
	}
	return a.showToPodman(ctx)
}

// awaitOldSandbox waits until the sandbox from the container's previous run is removed.
func (a *attachmentController) awaitOldSandbox(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, oldSandboxTimeout)
	defer cancel()
	for {
		found, err := a.containers.inspect(ctx, a.sandbox.name)
		if cerrdefs.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return wrap("look for the container's sandbox", err)
		}
		if a.owner.owns(found.Config.Labels, a.sandbox.id) {
			return nil
		}
		if ctxtime.Sleep(ctx, oldSandboxPoll) != nil {
			return fmt.Errorf("the container's sandbox of its last run is still there: remove %s", a.sandbox.name)
		}
	}
}

// Start implements worker.Controller: it waits until the user, or the engine, starts the container.
func (a *attachmentController) Start(ctx context.Context) error {
	kicked, stop := a.events.watch(a.container)
	defer stop()
	late := time.NewTimer(startTimeout)
	defer late.Stop()
	for {
		if err := a.sandbox.attach(ctx); err != nil {
			return err
		}
		found, err := a.find(ctx)
		switch {
		case err != nil:
			return err
		case found == nil:
			return errGone
		case a.joins, found.State.Running, found.State.StartedAt != a.started:
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-late.C:
			return errNeverStarted
		case <-kicked:
		}
	}
}

// Wait implements worker.Controller.
func (a *attachmentController) Wait(ctx context.Context) error {
	kicked, stop := a.events.watch(a.container)
	defer stop()
	var sandboxKicked <-chan struct{}
	if a.joins {
		sandboxKicked, stop = a.events.watch(a.sandbox.id)
		defer stop()
	}
	for {
		found, err := a.find(ctx)
		if err != nil {
			return err
		}
		if found == nil {
			return nil // removed
		}
		dead := a.sandbox.alive(ctx)
		switch {
		case dead != nil && !errors.Is(dead, errSandboxDied):
			return dead
		case a.joins && (dead != nil || found.State.StartedAt != a.started):
			return dead // the container's next run gets a new task
		case dead != nil && restartsItself(found.HostConfig):
			if err := a.restart(ctx, found); err != nil {
				return err
			}
			continue
		case !found.State.Running:
			again, err := a.podmanRestarts(ctx, found, kicked)
			if !again {
				return cmp.Or(err, exitError(found.State, nil))
			}
			continue
		case dead != nil:
			return errors.Join(dead, a.stopContainer(ctx))
		}
		if err := a.sandbox.attach(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-kicked:
		case <-sandboxKicked:
		}
	}
}

// restartsItself reports whether a container's restart policy also covers a restart of the engine or the machine. Such
// a restart shows in a dead sandbox: if a user only stops the container, the sandbox keeps running until Wait notices.
func restartsItself(h *container.HostConfig) bool {
	return h != nil &&
		(h.RestartPolicy.Name == container.RestartPolicyAlways ||
			h.RestartPolicy.Name == container.RestartPolicyUnlessStopped)
}

// restart creates a new sandbox and starts the container in it. The engine cannot, because the old sandbox is gone.
func (a *attachmentController) restart(ctx context.Context, found *container.InspectResponse) error {
	a.sandbox.log.Info("the sandbox of a container is gone: starting both again")
	if found.State.Running {
		if err := a.stopContainer(ctx); err != nil {
			return err
		}
	}
	a.sandbox.attached = false
	if err := a.Prepare(ctx); err != nil {
		return err
	}
	return a.containers.start(ctx, a.container)
}

// find inspects the container; nil if it does not exist.
func (a *attachmentController) find(ctx context.Context) (*container.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, err := a.containers.inspect(ctx, a.container)
	switch {
	case cerrdefs.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, wrap("inspect container", err)
	case found.ContainerJSONBase == nil || found.State == nil:
		return nil, fmt.Errorf("inspect container %s: the engine's answer is incomplete", a.container)
	}
	return &found, nil
}

// stopContainer stops the container with its own stop signal and timeout.
func (a *attachmentController) stopContainer(ctx context.Context) error {
	err := a.api.ContainerStop(ctx, a.container, container.StopOptions{})
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	return wrap("stop container", err)
}

// Shutdown implements worker.Controller. It stops the container, which has lost its network.
func (a *attachmentController) Shutdown(ctx context.Context) error {
	found, err := a.find(ctx)
	if err != nil {
		return err
	}
	if a.runsInSandbox(found) && !a.network.disconnects.Load() {
		if err := a.stopContainer(ctx); err != nil {
			return err
		}
	}
	a.sandbox.linger(ctx)
	if a.joins { // the sandbox must restore resolv.conf before the node stops answering its queries
		err := a.api.ContainerStop(ctx, a.sandbox.name, container.StopOptions{})
		if err != nil && !cerrdefs.IsNotFound(err) {
			return wrap("stop sandbox", err)
		}
	}
	return a.sandbox.remove(ctx)
}

// runsInSandbox reports whether a container runs in the namespace of the attachment's sandbox. found may be nil.
func (a *attachmentController) runsInSandbox(found *container.InspectResponse) bool {
	if found == nil {
		return false
	}
	if found.HostConfig.NetworkMode == a.dirs.networkMode(a.sandbox.name) {
		return found.State.Pid != 0 // in Podman, a client that attaches makes it enter the namespace before its start
	}
	return found.State.Running && found.HostConfig.NetworkMode == container.NetworkMode("container:"+a.sandbox.name)
}

// Remove implements worker.Controller.
func (a *attachmentController) Remove(ctx context.Context) error {
	a.sandbox.attached = false
	return a.remover.remove(ctx, a.sandbox.id)
}

// Status implements worker.Controller.
func (a *attachmentController) Status(ctx context.Context) (*swarm.ContainerStatus, error) {
	found, err := a.find(ctx)
	if err != nil || found == nil {
		return nil, err
	}
	return new(statusOf(found)), nil
}

// attachmentHosts returns the extra hosts of a sandbox whose files the engine writes, with the container's own name,
// which the engine leaves out.
func (sb *taskSandbox) attachmentHosts(spec *swarm.ContainerSpec) []string {
	devices, err := sb.devices()
	if err != nil || len(devices) == 0 {
		return spec.Hosts
	}
	return append(slices.Clone(spec.Hosts), sb.hostname(spec)+":"+devices[0].Addrs[0].Addr().String())
}

// configureAttachment changes the container configuration of a sandbox for a user's container.
func (sb *taskSandbox) configureAttachment(
	ctx context.Context, spec *swarm.ContainerSpec, s sandbox.Spec, cfg *container.Config, host *container.HostConfig,
) error {
	info, err := sb.engine.info(ctx)
	if err != nil {
		return err
	}

	switch {
	case s.Joins:
		sb.configureJoin(s, cfg, host, info)
	case !info.Podman: // see showToPodman
		sb.configureEtcFiles(spec, cfg, host)
	}
	return nil
}

// configureEtcFiles makes the engine write /etc/hosts, /etc/hostname and /etc/resolv.conf. Containers that join the
// sandbox get these files.
func (sb *taskSandbox) configureEtcFiles(spec *swarm.ContainerSpec, cfg *container.Config, host *container.HostConfig) {
	cfg.NetworkDisabled = false
	host.ExtraHosts = sb.attachmentHosts(spec)
	host.DNS = []string{sandbox.DNSAddr}
	host.DNSOptions = []string{"ndots:0"}
	if d := spec.DNSConfig; d != nil {
		host.DNSSearch = d.Search
		host.DNSOptions = append(host.DNSOptions, d.Options...)
	}
	sb.configureLocal(host)
}

var _ worker.Controller = (*attachmentController)(nil)
