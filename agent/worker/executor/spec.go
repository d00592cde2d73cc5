package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/agent/logs/tasklog"
	"github.com/meshswarm/meshswarm/engine/binds"
	"github.com/meshswarm/meshswarm/internal/oomscore"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// checkSpec rejects what is not supported, by name.
func checkSpec(t state.AssignedTask) error {
	s := t.Spec.ContainerSpec
	switch {
	case t.Spec.Runtime != "" && t.Spec.Runtime != swarm.RuntimeContainer, s == nil:
		return errors.New("only services that run containers are supported")
	case s.Image == "":
		return errors.New("the service names no image")
	case s.Privileges != nil && s.Privileges.CredentialSpec != nil:
		return errors.New("credential specs are for Windows containers, which are not supported")
	case s.Isolation != "" && s.Isolation != container.IsolationDefault && s.Isolation != container.IsolationEmpty:
		return fmt.Errorf("isolation %q is for Windows containers, which are not supported", s.Isolation)
	}
	if _, err := contentFiles(s); err != nil {
		return err
	}
	for _, m := range s.Mounts {
		switch m.Type {
		case mount.TypeBind, mount.TypeVolume, mount.TypeTmpfs, mount.TypeCluster, "":
		default:
			return fmt.Errorf("mounts of type %q are not supported", m.Type)
		}
	}
	if err := state.CheckTaskLabels(s.Labels); err != nil {
		return fmt.Errorf("invalid label %w", err)
	}
	return nil
}

// missingLimits returns the kinds of limits that the engine would silently ignore, as a rootless engine on cgroup v1
// does.
func missingLimits(info system.Info) (out []state.Limit) {
	if !info.MemoryLimit {
		out = append(out, state.LimitMemory)
	}
	if !info.CPUCfsQuota {
		out = append(out, state.LimitCPU)
	}
	if !info.PidsLimit {
		out = append(out, state.LimitPids)
	}
	return out
}

// checkLimits rejects limits that the engine would silently ignore. The scheduler avoids such nodes, if it knows.
func checkLimits(r *swarm.ResourceRequirements, info system.Info) error {
	names := map[state.Limit]string{state.LimitMemory: "memory", state.LimitCPU: "CPU", state.LimitPids: "process"}
	var missing []string
	for _, l := range missingLimits(info) {
		if slices.Contains(state.LimitsOf(r), l) {
			missing = append(missing, names[l])
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return reason.Errorf("this node's engine cannot limit %s (cgroup v%s, driver %s): a rootless engine needs "+
		"cgroup v2 with delegation; remove the limit or place the service elsewhere",
		strings.Join(missing, " and "), reason.Private(info.CgroupVersion), reason.Private(info.CgroupDriver))
}

// gVisorRuntime is the built-in engine's name of gVisor.
const gVisorRuntime = "runsc"

// hasGVisor reports whether the engine runs a container in gVisor on request. A runsc of Docker or Podman does not
// count: it would not use the network that the node prepares.
func (e Engine) hasGVisor() bool {
	_, ok := e.Runtimes[gVisorRuntime]
	return ok && e.Builtin()
}

// checkRuntime rejects a task that would get less isolation than it asks for. The scheduler avoids such nodes.
func checkRuntime(spec *swarm.TaskSpec, e Engine) error {
	if state.WantsGVisor(spec) && !e.hasGVisor() {
		return reason.Errorf("the service asks for gVisor (%s), and this node's engine cannot run it: place it on a "+
			"node with the built-in engine, where `meshswarm doctor` finds nothing against gVisor", state.LabelRuntime)
	}
	return nil
}

// checkEngine rejects a task that this node's engine would not run as its spec says.
func (c *controller) checkEngine(spec *swarm.ContainerSpec, info Engine) error {
	if err := checkLimits(c.task.Spec.Resources, info.Info); err != nil {
		return err
	}
	if err := checkRuntime(&c.task.Spec, info); err != nil {
		return err
	}
	if err := c.checkGaps(spec, info); err != nil {
		return err
	}
	return checkOwnNetwork(state.OwnNetworkOf(&c.task.Spec), c.task.EndpointSpec, info)
}

// checkGaps rejects what the engine would silently ignore. The scheduler avoids such nodes, if it knows.
func (c *controller) checkGaps(s *swarm.ContainerSpec, info Engine) error {
	for _, gap := range state.OptionsNeeded(s) {
		if slices.Contains(c.engine.gaps(info), gap) {
			return reason.Errorf("this node's engine does not support %s: use %s", gap.Option(), gap.Engines())
		}
	}
	return nil
}

func (c *controller) containerConfig(s *swarm.ContainerSpec) *container.Config {
	cfg := &container.Config{
		Image:       c.image.name,
		Labels:      c.labels(s),
		Env:         append(genericEnv(c.task.Task.GenericResources), s.Env...),
		User:        s.User,
		WorkingDir:  s.Dir,
		Tty:         s.TTY,
		OpenStdin:   s.OpenStdin,
		StdinOnce:   c.task.Task.OneOff, // its input ends with its client's
		StopSignal:  s.StopSignal,
		Healthcheck: s.Healthcheck,
		Entrypoint:  s.Command,
		Cmd:         s.Args,
	}
	if len(s.Args) == 0 && slices.Equal(s.Command, []string{""}) {
		cfg.Entrypoint = []string{} // with [""] an engine would drop the image's command, too
	}
	if s.StopGracePeriod != nil {
		cfg.StopTimeout = new(graceOf(s))
	}
	return cfg
}

// genericEnv returns the variables by which a task learns which of the node's generic resources it has, as in Docker:
// DOCKER_RESOURCE_GPU=uuid1,uuid2 for named ones, the number for counted ones. The service's own variables come after
// them.
func genericEnv(resources []swarm.GenericResource) []string {
	values := map[string][]string{}
	for _, r := range resources {
		switch {
		case r.NamedResourceSpec != nil:
			values[r.NamedResourceSpec.Kind] = append(values[r.NamedResourceSpec.Kind], r.NamedResourceSpec.Value)
		case r.DiscreteResourceSpec != nil:
			d := r.DiscreteResourceSpec
			values[d.Kind] = append(values[d.Kind], strconv.FormatInt(d.Value, 10))
		}
	}
	var env []string
	for _, kind := range slices.Sorted(maps.Keys(values)) {
		env = append(env, "DOCKER_RESOURCE_"+strings.ToUpper(kind)+"="+strings.Join(values[kind], ","))
	}
	return env
}

// labels returns the spec's labels, overridden by Swarm's, and by those that mark the container as this node's.
func (c *controller) labels(s *swarm.ContainerSpec) map[string]string {
	out := make(map[string]string, len(s.Labels)+9)
	for k, v := range s.Labels {
		if k != state.LabelSandbox {
			out[k] = v
		}
	}
	out["com.docker.swarm.task"] = ""
	out["com.docker.swarm.task.id"] = c.id
	out["com.docker.swarm.task.name"] = c.name
	out["com.docker.swarm.node.id"] = c.owner.nodeID
	out["com.docker.swarm.service.id"] = c.task.Task.ServiceID
	out["com.docker.swarm.service.name"] = c.task.Task.ServiceName
	maps.Copy(out, c.owner.taskLabels(c.id))
	if c.task.Task.Hook {
		out[state.LabelHook] = c.task.Task.HookName()
	}
	out[tasklog.Label] = tasklog.Record(&c.task)
	labelSeeds(out, c.task.Spec.ContainerSpec)
	return out
}

// tellBuiltin adds the settings that only the built-in engine uses to a container's configuration.
func (c *controller) tellBuiltin(s *swarm.ContainerSpec, cfg *container.Config, host *container.HostConfig) {
	var targets []string
	for _, m := range state.Binds(s) { // the node's own mounts are never part of a spec
		targets = append(targets, m.Target)
	}
	cfg.Labels[binds.Label] = binds.Record(targets)
	if r := c.task.Spec.Resources; r != nil && r.Reservations != nil {
		host.MemoryReservation = r.Reservations.MemoryBytes // the engine spares tasks that use no more than that
	}
}

func (c *controller) hostConfig(s *swarm.ContainerSpec) *container.HostConfig {
	mounts, tmpfs := splitTmpfs(s.Mounts)
	h := &container.HostConfig{
		NetworkMode:    container.NetworkMode("container:" + c.sandbox.name),
		Resources:      c.resources(s),
		GroupAdd:       s.Groups,
		Mounts:         mounts,
		Tmpfs:          tmpfs,
		ReadonlyRootfs: s.ReadOnly,
		Init:           s.Init,
		CapAdd:         s.CapabilityAdd,
		CapDrop:        s.CapabilityDrop,
		OomScoreAdj:    oomScore(&c.task),
		SecurityOpt:    securityOptions(s.Privileges),
	}
	if state.WantsGVisor(&c.task.Spec) {
		h.Runtime = gVisorRuntime
	}
	for k, v := range s.Sysctls {
		if !strings.HasPrefix(k, "net.") { // those are the sandbox's
			if h.Sysctls == nil {
				h.Sysctls = map[string]string{}
			}
			h.Sysctls[k] = v
		}
	}
	if d := cmp.Or(c.task.Spec.LogDriver, c.task.Task.LogDriver); d != nil {
		h.LogConfig = container.LogConfig{Type: d.Name, Config: d.Options}
	}
	if versions.LessThan(c.engine.versioned().ClientVersion(), "1.42") {
		createMountpoints(h)
	}
	return h
}

// oomScore returns the oom_score_adj of a task's container.
func oomScore(t *state.AssignedTask) int {
	switch own := t.Spec.ContainerSpec.OomScoreAdj; {
	case own != 0:
		return int(own)
	case t.CanSleep:
		return oomscore.First
	}
	return oomscore.Own().Container()
}

func (c *controller) resources(s *swarm.ContainerSpec) container.Resources {
	swap, _ := state.ParseSwap(s.Labels) // checkSpec has accepted them
	out := container.Resources{Ulimits: s.Ulimits, MemorySwappiness: swap.Swappiness}
	r := c.task.Spec.Resources
	if r == nil || r.Limits == nil {
		return out
	}
	out.Memory, out.NanoCPUs = r.Limits.MemoryBytes, r.Limits.NanoCPUs
	if swap.Bytes != nil && out.Memory > 0 {
		out.MemorySwap = *swap.Bytes
		if out.MemorySwap >= 0 {
			out.MemorySwap += out.Memory // the engine's limit covers both
		}
	}
	if r.Limits.Pids > 0 {
		out.PidsLimit = &r.Limits.Pids
	}
	return out
}

func securityOptions(p *swarm.Privileges) []string {
	if p == nil {
		return nil
	}
	var out []string
	if l := p.SELinuxContext; l != nil {
		if l.Disable {
			out = append(out, "label=disable")
		}
		for _, part := range [][2]string{{"user", l.User}, {"role", l.Role}, {"level", l.Level}, {"type", l.Type}} {
			if part[1] != "" {
				out = append(out, "label="+part[0]+":"+part[1])
			}
		}
	}
	if s := p.Seccomp; s != nil {
		switch s.Mode {
		case swarm.SeccompModeUnconfined:
			out = append(out, "seccomp=unconfined")
		case swarm.SeccompModeCustom:
			out = append(out, "seccomp="+string(s.Profile))
		}
	}
	if p.AppArmor != nil && p.AppArmor.Mode == swarm.AppArmorModeDisabled {
		out = append(out, "apparmor=unconfined")
	}
	if p.NoNewPrivileges {
		out = append(out, "no-new-privileges="+strconv.FormatBool(true))
	}
	return out
}

// expand returns the task's container spec with the placeholders in environment values, host name and mounts expanded,
// and without the options that the engine ignores.
func (c *controller) expand(ctx context.Context) (*swarm.ContainerSpec, error) {
	info, err := c.engine.info(ctx)
	if err != nil {
		return nil, err
	}
	effective, _ := c.engine.effectiveSpec(&c.task, info)
	spec := *effective.ContainerSpec
	if info.Podman {
		spec.Env = withValues(spec.Env)
	}
	p, err := c.placeholders(ctx)
	if err != nil {
		return nil, err
	}
	err = p.ExpandContainer(&spec)
	return &spec, err
}

func (c *controller) placeholders(ctx context.Context) (state.Placeholders, error) {
	info, err := c.engine.info(ctx)
	platform := swarm.Platform{Architecture: info.Architecture, OS: info.OSType}
	return state.NewPlaceholders(&c.task.Task, c.task.ServiceLabels, c.nodeName(), platform), err
}

// createMountpoints is for engines without mount.BindOptions.CreateMountpoint, which came with API 1.42. It converts
// bind mounts to their older form (HostConfig.Binds), for which every engine creates a missing directory. Mounts with
// options that the older form lacks stay, and their directory must exist.
func createMountpoints(h *container.HostConfig) {
	var kept []mount.Mount
	for _, m := range h.Mounts {
		if bind, ok := bindOption(m); ok {
			h.Binds = append(h.Binds, bind)
			continue
		}
		kept = append(kept, m)
	}
	h.Mounts = kept
}

// bindOption converts a bind mount with CreateMountpoint to the form SOURCE:TARGET:OPTIONS. It returns false for other
// mounts, and for those that this form cannot express.
func bindOption(m mount.Mount) (string, bool) {
	o := m.BindOptions
	if m.Type != mount.TypeBind || o == nil {
		return "", false
	}
	onlyCreates := *o == mount.BindOptions{CreateMountpoint: true, Propagation: o.Propagation}
	if !onlyCreates || strings.Contains(m.Source+m.Target, ":") {
		return "", false
	}
	mode := "rw"
	if m.ReadOnly {
		mode = "ro"
	}
	if o.Propagation != "" {
		mode += "," + string(o.Propagation)
	}
	return m.Source + ":" + m.Target + ":" + mode, true
}

// splitTmpfs removes each tmpfs with options of its own (exec, uid=1000) from the mounts, and returns them in the form
// of HostConfig.Tmpfs, by path. Every engine supports all options there. In the mounts, older engines (API below 1.46)
// ignore them silently, and newer ones know only exec and noexec.
func splitTmpfs(mounts []mount.Mount) (rest []mount.Mount, tmpfs map[string]string) {
	for _, m := range mounts {
		if m.Type != mount.TypeTmpfs || m.TmpfsOptions == nil || len(m.TmpfsOptions.Options) == 0 {
			rest = append(rest, m)
			continue
		}
		var options []string
		if m.ReadOnly {
			options = append(options, "ro")
		}
		if mode := m.TmpfsOptions.Mode; mode != 0 {
			options = append(options, fmt.Sprintf("mode=%o", uint32(mode)))
		}
		if size := m.TmpfsOptions.SizeBytes; size != 0 {
			options = append(options, fmt.Sprintf("size=%d", size))
		}
		for _, o := range m.TmpfsOptions.Options {
			options = append(options, strings.Join(o, "="))
		}
		if tmpfs == nil {
			tmpfs = map[string]string{}
		}
		tmpfs[m.Target] = strings.Join(options, ",")
	}
	return rest, tmpfs
}
