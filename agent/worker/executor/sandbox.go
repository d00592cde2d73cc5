package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/oomscore"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	defaultSandboxTimeout = 30 * time.Second
	// askTimeout bounds one request to a sandbox that is still setting up.
	askTimeout = time.Second
	// lingerTime is how long the last data that a task has sent may take to arrive; lingerPoll is how often that is
	// checked.
	lingerTime = time.Second
	lingerPoll = 20 * time.Millisecond
)

var (
	errSandboxDied   = reason.Errorf("sandbox died")
	errSandboxSilent = reason.Errorf("sandbox does not answer")
)

func sandboxName(taskID string) string { return "meshswarm-sandbox-" + taskID }

// taskSandbox is the sandbox of one task: its container, its directory, and its connection to the network.
type taskSandbox struct {
	owner         identity
	engine        *engineClient
	containers    *containers
	sandboxImage  *sandboxImage
	dirs          sandboxDirs
	network       *sandboxNetwork
	engineVolumes *engineVolumes
	timeout       time.Duration // Config.SandboxTimeout

	id   string // of the task
	name string // of the container
	task *state.AssignedTask
	log  *slog.Logger
	// isAttachment: the task is an attachment, whose container belongs to a user.
	isAttachment bool
	// joined is the user's container whose network namespace the sandbox joins. Prepare sets it, and only for `docker
	// network connect`.
	joined *container.InspectResponse
	// attached: this process has connected the sandbox.
	attached bool
}

// inspect inspects the sandbox's container; nil if there is none.
func (sb *taskSandbox) inspect(ctx context.Context) (*container.InspectResponse, error) {
	return sb.containers.inspectOwn(ctx, sb.name, sb.id)
}

// ensure creates and starts the task's sandbox, unless it is running. found is the result of inspect, and may be nil.
func (sb *taskSandbox) ensure(
	ctx context.Context, spec *swarm.ContainerSpec, found *container.InspectResponse,
) error {
	if found != nil && found.State.Running {
		return nil
	}
	if found != nil {
		if err := sb.containers.remove(ctx, found.ID); err != nil {
			return err
		}
	}
	return sb.create(ctx, spec)
}

// create creates and starts the sandbox container. If the engine refuses the TUN device, the sandbox starts
// without.
func (sb *taskSandbox) create(ctx context.Context, spec *swarm.ContainerSpec) error {
	devices, err := sb.devices()
	if err != nil {
		return err
	}
	if sb.joined == nil && ipaddr.IsIPv6Only() { // a container that is joined has the engine's routes
		addOutgoingIPv6(devices, sb.task.Task.Networks, spec.Sysctls)
	}
	dir := sb.dirs.of(sb.id)
	if err := sb.dirs.remove(sb.id); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make the sandbox's directory: %w", err)
	}
	s := sandbox.Spec{Kind: sb.network.kind, Devices: devices, BesideEngine: len(LocalNetworks(&sb.task.Spec)) > 0}
	s.TaskSockets = sb.taskSockets(spec)
	s.Changes = sb.isAttachment
	if sb.joined != nil {
		sb.joinSpec(&s)
	}
	if err := s.Write(dir); err != nil {
		return err
	}
	image, err := sb.sandboxImage.ensure(ctx)
	if err != nil {
		return err
	}
	tun := false
	if s.Kind != sandbox.KindPacket {
		_, err := os.Stat(sandbox.TUNPath)
		tun = err == nil
	}
	err = sb.run(ctx, image, spec, s, tun)
	if cerrdefs.IsNotFound(err) { // the image was removed
		sb.sandboxImage.lost()
		if image, err = sb.sandboxImage.ensure(ctx); err != nil {
			return err
		}
		err = sb.run(ctx, image, spec, s, tun)
	}
	if err != nil && tun && !errors.Is(err, worker.ErrTemporary) {
		sb.log.Debug("sandbox does not start with a TUN device, trying without", "err", err)
		err = sb.run(ctx, image, spec, s, false)
	}
	return err
}

// run creates and starts the sandbox's container. If the start fails because the kernel lacks one of the service's
// sysctls, it tries again without that sysctl.
func (sb *taskSandbox) run(
	ctx context.Context, image string, spec *swarm.ContainerSpec, s sandbox.Spec, tun bool,
) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if state.OwnNetworkOf(&sb.task.Spec) != "" {
		plain := *spec
		plain.Sysctls = nil // the task's container has them itself
		spec = &plain
	}
	cfg, host := sb.config(image, spec), sb.hostConfig(spec, s, tun)
	if len(spec.Secrets)+len(spec.Configs) > 0 {
		info, err := sb.engine.info(ctx)
		if err != nil {
			return err
		}
		volumes := []mount.Mount{sb.contentVolume(info.Info)}
		if slices.ContainsFunc(spec.Secrets, state.IsArchive) {
			volumes = append(volumes, sb.largeVolume(info.Info))
		}
		for _, m := range volumes {
			if info.Podman {
				if err := sb.createContentVolume(ctx, &m); err != nil {
					return err
				}
			}
			host.Mounts = append(host.Mounts, m)
		}
	}
	if sb.isAttachment {
		if err := sb.configureAttachment(ctx, spec, s, cfg, host); err != nil {
			return err
		}
	}
	made, err := sb.engine.api.ContainerCreate(ctx, cfg, host, nil, nil, sb.name)
	if err != nil {
		return wrap("create sandbox", err)
	}
	if err := sb.connectLocal(ctx, made.ID); err != nil {
		return errors.Join(err, sb.containers.remove(ctx, made.ID))
	}
	if err := sb.engine.api.ContainerStart(ctx, made.ID, container.StartOptions{}); err != nil {
		err = wrap("start sandbox", err)
		if errors.Is(err, worker.ErrTemporary) {
			return err
		}
		removeErr := sb.containers.remove(ctx, made.ID)
		missing := sb.engine.noteMissingSysctl(err)
		if _, asked := spec.Sysctls[missing]; !asked || removeErr != nil || sb.isAttachment {
			return errors.Join(err, removeErr)
		}
		without := *spec
		without.Sysctls = maps.Clone(spec.Sysctls)
		delete(without.Sysctls, missing)
		return sb.run(ctx, image, &without, s, tun)
	}
	return nil
}

// attach connects the sandbox to the network, once per process of the node.
func (sb *taskSandbox) attach(ctx context.Context) error {
	if sb.attached {
		return nil
	}
	h, err := sb.handover(ctx)
	if err != nil {
		return err
	}
	for _, w := range h.Warnings {
		sb.log.Debug("sandbox: " + w)
	}
	if err := sb.network.plane.Attach(ctx, *sb.task, h); err != nil {
		return reason.Errorf("attach to the network: %w", err)
	}
	sb.attached = true
	return nil
}

// handover gets the sandbox's descriptors. It waits while the sandbox is running, up to SandboxTimeout. A sandbox that
// runs and cannot be reached, because its directory is gone, has no network for its task any more.
func (sb *taskSandbox) handover(ctx context.Context) (*sandbox.Handover, error) {
	patience, cancel := lag.Process.WithTimeout(ctx, sb.timeout)
	defer cancel()
	for began := time.Now(); ; {
		// On a starved node, each answer may take longer than askTimeout.
		slice, done := context.WithTimeout(patience, max(min(askTimeout, sb.timeout), time.Since(began)/4))
		h, err := sandbox.RequestHandover(slice, sb.dirs.of(sb.id))
		done()
		if err == nil {
			return h, nil
		}
		if dead := sb.alive(ctx); dead != nil {
			return nil, dead
		}
		switch {
		case patience.Err() != nil: // not %w: a deadline would mean "try again", and that was done
			return nil, reason.Errorf("%w: %v", errSandboxSilent, err)
		case !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, os.ErrDeadlineExceeded):
			return nil, fmt.Errorf("ask the sandbox for its devices: %w", err)
		}
	}
}

// alive returns nil for a running sandbox, and otherwise an errSandboxDied with the reason.
func (sb *taskSandbox) alive(ctx context.Context) error {
	found, err := sb.inspect(ctx)
	if err != nil {
		return err
	}
	return sb.check(ctx, found)
}

// check is like alive for a container that was already inspected. found is nil if the container is gone.
func (sb *taskSandbox) check(ctx context.Context, found *container.InspectResponse) error {
	switch {
	case found == nil:
		return reason.Errorf("%w: its container is gone", errSandboxDied)
	case found.State.Running:
		return nil
	case found.State.OOMKilled:
		return reason.Errorf("%w: out of memory", errSandboxDied)
	}
	if text, err := os.ReadFile(filepath.Join(sb.dirs.of(sb.id), sandbox.ErrorFile)); err == nil && len(text) > 0 {
		why := strings.TrimSpace(string(text[:min(len(text), 1024)]))
		return reason.Errorf("%w: %s", errSandboxDied, reason.Private(why))
	}
	if last := sb.containers.lastLine(ctx, found.ID); last != "" {
		return reason.Errorf("%w: exit code %d: %s", errSandboxDied, found.State.ExitCode, reason.Private(last))
	}
	return reason.Errorf("%w: exit code %d", errSandboxDied, found.State.ExitCode)
}

// linger waits a moment until the task's clients have received what it sent before its end. The kernel continues to
// send for a process that is gone, but only while the network namespace exists.
func (sb *taskSandbox) linger(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lingerTime)
	defer cancel()
	for {
		t, err := sandbox.ReadTraffic(ctx, sb.dirs.of(sb.id))
		if err != nil || t.Leaving == 0 {
			return // the sandbox is gone, or cannot report its connections
		}
		if ctxtime.Sleep(ctx, lingerPoll) != nil {
			return
		}
	}
}

// remove disconnects the task and removes its sandbox. Podman does not remove a container while another has
// joined its namespace. Its sandboxes are only stopped, which removes their files from memory, and removed together
// with the task.
func (sb *taskSandbox) remove(ctx context.Context) error {
	sb.network.plane.Detach(sb.id)
	sb.attached = false
	found, err := sb.inspect(ctx)
	if err != nil {
		return err
	}
	if found != nil {
		info, err := sb.engine.info(ctx)
		if err != nil {
			return err
		}
		if info.Podman && !sb.isAttachment {
			if err := sb.engine.api.ContainerStop(ctx, found.ID, container.StopOptions{Timeout: new(0)}); err != nil {
				return wrap("stop sandbox", err)
			}
			return sb.dirs.remove(sb.id)
		}
		if err := sb.containers.remove(ctx, found.ID); err != nil && !cerrdefs.IsNotFound(err) {
			return err
		}
	}
	if s := sb.task.Spec.ContainerSpec; len(s.Secrets)+len(s.Configs) > 0 {
		if err := sb.engineVolumes.removeContent(ctx, sb.id); err != nil {
			return err
		}
	}
	return sb.dirs.remove(sb.id)
}

// devices lists the sandbox's devices: first those of the task's own networks, then ingress. If there is an ingress
// device, the default route uses it, because answers to external clients must leave where the requests came in.
// Otherwise it uses the first network that is not internal.
func (sb *taskSandbox) devices() ([]sandbox.DeviceSpec, error) {
	var own, ingress []sandbox.DeviceSpec
	defaultDone := false
	for _, a := range sb.task.Task.Networks {
		if sb.network.isRemoved(sb.id, a.NetworkID) {
			continue
		}
		n, ok := sb.network.find(a.NetworkID)
		if !ok {
			return nil, worker.Temporary(reason.Errorf("network %s is not known to this node yet", a.NetworkID))
		}
		d := sandbox.DeviceSpec{NetworkID: a.NetworkID, MTU: cmp.Or(n.MTU, sb.network.mtu)}
		for _, own := range a.Addresses {
			d.Addrs = append(d.Addrs, state.FixedIn(n.Subnets, state.TaskFixedAddresses(&sb.task.Spec), own))
		}
		d.Gateways = gateways(d.Addrs, n.Gateways)
		for _, p := range n.Subnets {
			if !slices.ContainsFunc(d.Addrs, func(own netip.Prefix) bool { return p.Contains(own.Addr()) }) {
				d.Subnets = append(d.Subnets, p)
			}
		}
		if n.Ingress {
			ingress = append(ingress, d)
			continue
		}
		own = append(own, d)
		if !n.Internal && (!defaultDone || sb.isAttachment) { // an attached container may later leave the first
			own[len(own)-1].Default = true
			defaultDone = true
		}
	}
	for i := range ingress {
		ingress[i].Default = i == 0
		for j := range own {
			own[j].Default = false
		}
	}
	all := append(own, ingress...)
	if sb.isAttachment {
		return sb.attachmentDevices(all), nil
	}
	for i := range all {
		all[i].Name = fmt.Sprintf("eth%d", i)
	}
	return all, nil
}

// gateways returns the gateways of the task's own subnets, one per address family.
func gateways(addrs []netip.Prefix, all []netip.Addr) []netip.Addr {
	var out []netip.Addr
	seen := map[bool]bool{}
	for _, g := range all {
		for _, a := range addrs {
			if a.Contains(g) && !seen[g.Is4()] {
				seen[g.Is4()] = true
				out = append(out, g)
			}
		}
	}
	return out
}

// config returns the configuration of the sandbox's container. With NetworkDisabled, the engine creates an empty
// network namespace and does not touch it, which takes half the time of the engine's network "none".
func (sb *taskSandbox) config(image string, spec *swarm.ContainerSpec) *container.Config {
	return &container.Config{
		Image:           image,
		Hostname:        sb.hostname(spec),
		NetworkDisabled: true,
		StopSignal:      "SIGTERM",
		StopTimeout:     new(2),
		User:            "0:0",
		Labels: map[string]string{
			state.LabelSwarm:   sb.owner.swarmID,
			state.LabelNode:    sb.owner.nodeID,
			state.LabelTask:    sb.id,
			state.LabelSandbox: sb.id,
		},
	}
}

// sandboxCaps are the capabilities for the setup. The sandbox drops all of them before it accepts requests.
var sandboxCaps = []string{
	"NET_ADMIN", "NET_RAW", "NET_BIND_SERVICE", "SYS_ADMIN", "SETPCAP", "CHOWN", "FOWNER", "DAC_OVERRIDE",
}

func (sb *taskSandbox) hostConfig(spec *swarm.ContainerSpec, s sandbox.Spec, tun bool) *container.HostConfig {
	h := &container.HostConfig{
		NetworkMode: "none", ReadonlyRootfs: true, Init: new(false),
		CapDrop: []string{"ALL"}, CapAdd: sandboxCaps,
		SecurityOpt: []string{"no-new-privileges", "label=disable"},
		LogConfig: container.LogConfig{
			Type:   "json-file",
			Config: map[string]string{"max-size": "64k", "max-file": "1"},
		},
		Mounts:  []mount.Mount{{Type: mount.TypeBind, Source: sb.dirs.of(sb.id), Target: sandbox.MountPoint}},
		Sysctls: netSysctls(spec.Sysctls, s),
	}
	if !sb.isAttachment { // a user's container has the engine's default
		h.OomScoreAdj = oomscore.Own().Helper(oomScore(sb.task))
	}
	if tun {
		h.Devices = []container.DeviceMapping{
			{PathOnHost: sandbox.TUNPath, PathInContainer: sandbox.TUNPath, CgroupPermissions: "rw"},
		}
	}
	return h
}

// hostname returns the spec's host name, or else the name that the task has inherited, or else the start of its ID.
func (sb *taskSandbox) hostname(spec *swarm.ContainerSpec) string {
	return cmp.Or(spec.Hostname, sb.task.Task.DefaultHostname())
}

// lowPorts is the sysctl that lets programs without root listen on all ports, in a network namespace that belongs to
// the task. Docker sets it by itself, Podman does not.
func lowPorts() map[string]string {
	const key = "net.ipv4.ip_unprivileged_port_start"
	if _, err := os.Stat("/proc/sys/" + strings.ReplaceAll(key, ".", "/")); err != nil {
		return map[string]string{} // a kernel before 4.11
	}
	return map[string]string{key: "0"}
}

// netSysctls returns the sysctls of the network namespace, with IPv6 enabled only if the task has IPv6 addresses.
func netSysctls(all map[string]string, s sandbox.Spec) map[string]string {
	out := lowPorts()
	addSocketSysctls(out, s)
	if _, err := os.Stat("/proc/sys/net/ipv6"); err == nil {
		off := "1"
		if s.HasIPv6() {
			off = "0"
		}
		out["net.ipv6.conf.all.disable_ipv6"], out["net.ipv6.conf.default.disable_ipv6"] = off, off
	}
	for k, v := range all {
		if strings.HasPrefix(k, "net.") {
			out[k] = v
		}
	}
	return out
}
