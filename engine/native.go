package engine

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/docker/docker/errdefs"
	"github.com/docker/go-units"
	profiles "github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native/seccomp"
	"github.com/meshswarm/meshswarm/engine/native/supervisor"
	"github.com/meshswarm/meshswarm/engine/shim"
)

// configureNative completes the configurations of a container in the machine's kernel, as Docker does.
func (l *launcher) configureNative(c *ctr, n *Native, s *shim.Spec, o *specs.Spec) (err error) {
	if s.Native, err = l.images.forKernel(c.Image); err != nil {
		return err
	}
	s.Runtime, s.Launch = n.command(l.runtimes.program, l.runtimes.dir.path("run")), n.Name == NativeRuntime
	s.Native.HideCgroups, s.Supervisor.Users = n.Name == "crun", l.ids.Single()
	o.Version = "1.0.2" // older crun reads no later version
	o.Root.Readonly = c.HostConfig.ReadonlyRootfs
	o.Linux.MaskedPaths, o.Linux.ReadonlyPaths = maskedPaths(), readonlyPaths
	if p := c.HostConfig.MaskedPaths; p != nil {
		o.Linux.MaskedPaths = p
	}
	if p := c.HostConfig.ReadonlyPaths; p != nil {
		o.Linux.ReadonlyPaths = p
	}
	s.IPC = maps.Clone(c.HostConfig.Sysctls)
	maps.DeleteFunc(s.IPC, func(k, _ string) bool { return strings.HasPrefix(k, "net.") })
	o.Linux.Namespaces = slices.DeleteFunc(o.Linux.Namespaces, func(n specs.LinuxNamespace) bool {
		return n.Type == specs.IPCNamespace && len(s.IPC) > 0
	})
	adaptProcess(*s, o.Process)
	for i, m := range o.Mounts {
		if m.Type == "tmpfs" && s.Supervisor.Users { // it belongs to the only user
			o.Mounts[i].Options = slices.DeleteFunc(m.Options, func(o string) bool {
				return strings.HasPrefix(o, "uid=") || strings.HasPrefix(o, "gid=")
			})
		} else if m.Type == "tmpfs" && s.Range != nil {
			l.fitTmpfs(*s.Range, m.Options)
		}
		if m.Type == "bind" && !s.Launch {
			o.Mounts[i].Options = append(m.Options, lockedOptions(m.Source)...)
		}
	}
	system, err := l.nativeMounts(c, *s)
	if err != nil {
		return err
	}
	o.Mounts = append(system, o.Mounts...)
	limitNative(c, s, o)
	if o.Linux.Seccomp, err = seccompProfile(c, o.Process); err != nil {
		return err
	}
	return l.compileFilters(s, o)
}

// adaptProcess adapts a process to the way in which its container runs.
func adaptProcess(s shim.Spec, p *specs.Process) {
	if c := p.Capabilities; s.Supervisor.Users { // an emulated root keeps its capabilities only in this way
		c.Inheritable, c.Ambient = c.Permitted, c.Permitted
	}
}

// limitNative sets up the limits on processes and memory. Where no control group enforces them, the supervisor and the
// shim do.
func limitNative(c *ctr, s *shim.Spec, o *specs.Spec) {
	if most := c.limits().PidsLimit; most != nil && s.GroupLimits["pids.max"] == "" {
		s.Supervisor.Pids = max(0, *most)
	}
	switch limits := filepath.Join(c.dir, shim.LimitsDir); {
	case s.GroupLimits["memory.max"] == "" && s.MemoryLimit > 0:
		s.Supervisor.Memory = s.MemoryLimit
		o.Mounts = append(o.Mounts, bindMount(limits, "/sys/fs/cgroup", "ro"),
			bindMount(filepath.Join(limits, "meminfo"), "/proc/meminfo", "ro"))
	case s.Unit != "":
		s.MemoryLimit = 0
		o.Linux.Namespaces = append(o.Linux.Namespaces, specs.LinuxNamespace{Type: specs.CgroupNamespace})
		o.Mounts = append(o.Mounts, specs.Mount{
			Destination: "/sys/fs/cgroup", Type: "cgroup2", Source: "cgroup",
			Options: []string{"nosuid", "noexec", "nodev", "ro"},
		})
	}
}

// compileFilters gives the shim the seccomp filters that it installs: the supervisor's, and for the native runtime the
// container's. If two filters fail a call, the later filter's error is returned.
func (l *launcher) compileFilters(s *shim.Spec, o *specs.Spec) (err error) {
	var all []*specs.LinuxSeccomp
	if s.Supervisor != (supervisor.Config{}) {
		all = append(all, s.Supervisor.Profile())
	}
	if s.Launch && s.Range != nil && !s.Build { // an image must not get wrong owners silently
		all = append(all, l.chownProfile(*s.Range))
	}
	if s.Launch && s.Range != nil && s.Range.GroupsForAll {
		all = append(all, keepGroupsProfile())
	}
	if s.Launch && o.Linux.Seccomp != nil {
		all = append(all, o.Linux.Seccomp)
		o.Linux.Seccomp = nil
	}
	for _, profile := range all {
		filter, err := seccomp.Compile(profile)
		if err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("seccomp profile: %w", err))
		}
		s.Filters = append(s.Filters, filter)
	}
	if s.Supervisor.Users {
		s.Corrections, err = seccomp.Compile(supervisor.Corrections())
	}
	return err
}

// nativeMounts are the file systems of every container in the machine's kernel.
func (l *launcher) nativeMounts(c *ctr, s shim.Spec) ([]specs.Mount, error) {
	owner, err := l.table.networkOwner(c)
	if err != nil {
		return nil, err
	}
	sys := filepath.Join(owner.dir, shim.SysfsDir)
	if owner.HostConfig.NetworkMode.IsHost() {
		sys = "/sys" // the machine's, with all that is mounted in it
	}
	pts := specs.Mount{
		Destination: "/dev/pts", Type: "devpts", Source: "devpts",
		Options: []string{"nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620"},
	}
	if s.Launch {
		pts = bindMount(filepath.Join(c.dir, shim.TerminalsDir), pts.Destination)
	} else if !s.Supervisor.Users {
		pts.Options = append(pts.Options, "gid=5")
	}
	safe := []string{"nosuid", "noexec", "nodev"}
	return []specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc", Options: safe},
		{
			Destination: "/dev", Type: "tmpfs", Source: "tmpfs",
			Options: []string{"nosuid", "strictatime", "mode=755", "size=65536k"},
		},
		pts,
		{Destination: "/dev/mqueue", Type: "mqueue", Source: "mqueue", Options: safe},
		shmMount(cmp.Or(c.HostConfig.ShmSize, 64*units.MiB), safe...),
		bindMount(sys, "/sys", append(safe, "rro")...),
	}, nil
}

// lockedOptions returns the mount options of a path's file system that a bind mount in a user namespace must keep.
func lockedOptions(path string) (out []string) {
	var s unix.Statfs_t
	if unix.Statfs(path, &s) != nil {
		return nil
	}
	for _, o := range []struct {
		flag int64
		name string
	}{
		{unix.ST_NODEV, "nodev"}, {unix.ST_NOSUID, "nosuid"}, {unix.ST_NOEXEC, "noexec"},
		{unix.ST_NOATIME, "noatime"}, {unix.ST_NODIRATIME, "nodiratime"}, {unix.ST_RELATIME, "relatime"},
		{unix.ST_RDONLY, "ro"},
	} {
		if s.Flags&o.flag != 0 {
			out = append(out, o.name)
		}
	}
	return out
}

// maskedPaths and readonlyPaths are Docker's: they show or change the machine.
func maskedPaths() []string {
	heat, _ := filepath.Glob("/sys/devices/system/cpu/cpu*/thermal_throttle")
	return append([]string{
		"/proc/asound", "/proc/acpi", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats",
		"/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug", "/proc/scsi", "/sys/firmware",
		"/sys/devices/virtual/powercap",
	}, heat...)
}

var readonlyPaths = []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"}

// securityOption returns the last value of a security option of the form NAME=VALUE, or in Docker's older one
// NAME:VALUE.
func securityOption(c *ctr, name string) (value string, given bool) {
	for _, o := range c.HostConfig.SecurityOpt {
		rest, ok := strings.CutPrefix(o, name)
		nameEnds := rest == "" || rest[0] == '=' || rest[0] == ':'
		if ok && nameEnds {
			value, given = rest[min(1, len(rest)):], true
		}
	}
	return value, given
}

// seccompProfile returns the filter of system calls for a container with this process: Docker's, that of the request,
// or nil.
func seccompProfile(c *ctr, p *specs.Process) (profile *specs.LinuxSeccomp, err error) {
	switch text, _ := securityOption(c, "seccomp"); text {
	case "unconfined":
	case "", "builtin":
		profile, err = profiles.GetDefaultProfile(&specs.Spec{Process: p})
	default:
		profile, err = profiles.LoadProfile(text, &specs.Spec{Process: p})
	}
	if err != nil {
		return nil, errdefs.InvalidParameter(fmt.Errorf("seccomp profile: %w", err))
	}
	return profile, nil
}

// endNative ends what is left of a container whose shim was killed, and removes what its runtime has stored.
func (rt *runtimes) endNative(c *ctr) error {
	s, err := shim.ReadSpec(c.dir)
	if err != nil || s.Native == nil {
		return nil
	}
	if err := shim.SignalNative(c.dir, syscall.SIGKILL); err != nil {
		return fmt.Errorf("end the container's last process: %w", err)
	}
	return os.RemoveAll(rt.dir.path("run", s.ID))
}
