package engine

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/errdefs"
	"github.com/docker/go-units"
	"github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/engine/shim"
	"github.com/meshswarm/meshswarm/agent/userns"
)

// Native is an OCI runtime of the machine. Its containers are processes of the machine's kernel: fast, and separated by
// namespaces only.
type Native struct {
	Name string // crun or runc
	Path string
	// ids are the users that its containers can have.
	ids userns.IDs
}

// FindNative checks the program of an OCI runtime.
func FindNative(path string) (*Native, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	full, err := exec.LookPath(path)
	if err != nil {
		return nil, fmt.Errorf("OCI runtime: %w: install crun or runc, or use the built-in one", err)
	}
	if full, err = filepath.Abs(full); err != nil {
		return nil, err
	}
	out, err := exec.CommandContext(ctx, full, "--version").Output()
	name, _, _ := strings.Cut(string(out), " version ")
	if err != nil || name != "crun" && name != "runc" {
		return nil, fmt.Errorf("OCI runtime: %s is neither crun nor runc", path)
	}
	return &Native{Name: name, Path: full, ids: userns.Available()}, nil
}

// Limits returns what containers cannot do with this runtime and this account, in a sentence; empty: nothing.
func (n *Native) Limits() string {
	if !n.ids.Single() {
		return ""
	}
	return "Containers have a single user, because the account has no range of user IDs (/etc/subuid): images that " +
		"change to another user, such as nginx and postgres, fail. The built-in runtime runs them"
}

// Runtime returns the name of the machine's OCI runtime that containers run with, and what they cannot do with it. Both
// are empty for the built-in one.
func (e *Engine) Runtime() (name, limits string) {
	if e.native == nil {
		return "", ""
	}
	return e.native.Name, e.native.Limits()
}

// command is the command line with global flags. Containers are in the cgroup of their shim.
func (n *Native) command(state string) []string {
	if n.Name == "crun" {
		return []string{n.Path, "--root", state, "--cgroup-manager=disabled"}
	}
	return []string{n.Path, "--root", state, "--log", "/dev/null"} // errors also go to standard error
}

// configure completes a container's configuration for a runtime without a kernel of its own, as Docker does. names are
// the mounts of etcMounts.
func (e *Engine) configure(c *ctr, s *specs.Spec, names []specs.Mount) error {
	s.Version, s.Annotations = "1.0.2", nil // older crun reads no later version
	s.Root.Readonly = c.HostConfig.ReadonlyRootfs
	s.Linux.MaskedPaths, s.Linux.ReadonlyPaths = maskedPaths(), readonlyPaths
	if p := c.HostConfig.MaskedPaths; p != nil {
		s.Linux.MaskedPaths = p
	}
	if p := c.HostConfig.ReadonlyPaths; p != nil {
		s.Linux.ReadonlyPaths = p
	}
	s.Linux.Sysctl = map[string]string{}
	for k, v := range c.HostConfig.Sysctls {
		if !strings.HasPrefix(k, "net.") { // the shim sets these
			s.Linux.Sysctl[k] = v
		}
	}
	nested, err := e.native.mapUser(s)
	if err != nil {
		return err
	}
	limitProcess(c, s.Process, e.native.ids.Single())
	own := nativeMounts(c.HostConfig.ShmSize, e.native.ids.Single(), !nested && e.ownsNetwork(c))
	s.Mounts = slices.Concat(own, containerMounts(c), names)
	for i, m := range s.Mounts {
		if m.Type == "tmpfs" && e.native.ids.Single() { // it belongs to the only user
			s.Mounts[i].Options = slices.DeleteFunc(m.Options, func(o string) bool {
				return strings.HasPrefix(o, "uid=") || strings.HasPrefix(o, "gid=")
			})
		}
		if m.Type == "bind" && m.Destination != "/sys" {
			s.Mounts[i].Options = append(m.Options, lockedOptions(m.Source)...)
		}
	}
	return protect(c, s)
}

// mapUser makes the container's user the one whom the account can be, if that is only one. Nested: it needs a user
// namespace of its own.
func (n *Native) mapUser(s *specs.Spec) (nested bool, err error) {
	u := s.Process.User
	if !n.ids.Single() || u.UID == 0 && u.GID == 0 {
		return false, nil
	}
	if n.Name != "crun" {
		return false, errdefs.InvalidParameter(fmt.Errorf("the container's user is %d:%d, and runc can only run it as "+
			"root: the account has no range of user IDs (/etc/subuid, /etc/subgid). Use crun, or the built-in runtime",
			u.UID, u.GID))
	}
	s.Linux.Namespaces = append(s.Linux.Namespaces, specs.LinuxNamespace{Type: specs.UserNamespace})
	s.Linux.UIDMappings = []specs.LinuxIDMapping{{ContainerID: u.UID, Size: 1}}
	s.Linux.GIDMappings = []specs.LinuxIDMapping{{ContainerID: u.GID, Size: 1}}
	return true, nil
}

// limitProcess removes from a process what the account cannot set, and adds the container's restrictions.
func limitProcess(c *ctr, p *specs.Process, single bool) {
	if single {
		p.User.AdditionalGids = nil
	}
	p.NoNewPrivileges = slices.ContainsFunc(c.HostConfig.SecurityOpt, func(o string) bool {
		_, value, given := strings.Cut(strings.Replace(o, ":", "=", 1), "=")
		on, _ := strconv.ParseBool(value)
		return strings.HasPrefix(o, "no-new-privileges") && (on || !given)
	})
}

// limitExec does the same for a process of `docker exec`, if the container's runtime needs it.
func limitExec(c *ctr, p *specs.Process) error {
	s, err := shim.ReadSpec(c.dir)
	if err != nil || s.Native == nil {
		return err
	}
	limitProcess(c, p, s.Native.SingleUser)
	if !s.Native.SingleUser {
		return nil
	}
	var its specs.Spec
	data, err := os.ReadFile(filepath.Join(c.dir, shim.BundleDir, "config.json"))
	if err == nil {
		err = json.Unmarshal(data, &its)
	}
	if own := its.Process.User; err == nil && (own.UID != p.User.UID || own.GID != p.User.GID) {
		err = errdefs.InvalidParameter(fmt.Errorf("the container has no user but %d:%d, because the account has no "+
			"range of user IDs (/etc/subuid, /etc/subgid)", own.UID, own.GID))
	}
	return err
}

// endNative ends what is left of a container whose shim was killed, and removes what its runtime has stored.
func (e *Engine) endNative(c *ctr) error {
	s, err := shim.ReadSpec(c.dir)
	if err != nil || s.Native == nil || shim.Alive(c.dir) {
		return nil
	}
	if err := shim.SignalNative(c.dir, syscall.SIGKILL); err != nil {
		return fmt.Errorf("end the container's last process: %w", err)
	}
	return os.RemoveAll(e.path("run", s.ID))
}

// ownsNetwork reports whether the container's network namespace belongs to its user namespace. Only then the kernel
// mounts a sysfs for it.
func (e *Engine) ownsNetwork(c *ctr) bool {
	n := c.HostConfig.NetworkMode
	if n.IsContainer() {
		other, err := e.find(n.ConnectedContainer())
		return err == nil && e.ownsNetwork(other)
	}
	return !n.IsHost()
}

// nativeMounts are the file systems of every container.
func nativeMounts(shm int64, single, ownsNetwork bool) []specs.Mount {
	if shm == 0 {
		shm = 64 * units.MiB
	}
	pts := []string{"nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620"}
	if !single {
		pts = append(pts, "gid=5")
	}
	sys := specs.Mount{
		Destination: "/sys", Type: "sysfs", Source: "sysfs", Options: []string{"nosuid", "noexec", "nodev", "ro"},
	}
	if !ownsNetwork { // the machine's, with all that is mounted in it
		sys.Type, sys.Source, sys.Options = "bind", "/sys", []string{"rbind", "nosuid", "noexec", "nodev", "rro"}
	}
	return []specs.Mount{
		{
			Destination: "/proc", Type: "proc", Source: "proc",
			Options: []string{"nosuid", "noexec", "nodev"},
		},
		{
			Destination: "/dev", Type: "tmpfs", Source: "tmpfs",
			Options: []string{"nosuid", "strictatime", "mode=755", "size=65536k"},
		},
		{Destination: "/dev/pts", Type: "devpts", Source: "devpts", Options: pts},
		{
			Destination: "/dev/mqueue", Type: "mqueue", Source: "mqueue",
			Options: []string{"nosuid", "noexec", "nodev"},
		},
		{
			Destination: "/dev/shm", Type: "tmpfs", Source: "shm",
			Options: []string{"nosuid", "noexec", "nodev", "mode=1777", fmt.Sprintf("size=%d", shm)},
		},
		sys,
	}
}

// lockedOptions are those of the file system that a path is on, which a user namespace cannot remove.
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

// protect adds the filter of system calls: Docker's, or that of the request.
func protect(c *ctr, s *specs.Spec) (err error) {
	profile := ""
	for _, o := range c.HostConfig.SecurityOpt {
		if v, ok := strings.CutPrefix(strings.Replace(o, ":", "=", 1), "seccomp="); ok {
			profile = v
		}
	}
	switch profile {
	case "unconfined":
	case "", "builtin":
		s.Linux.Seccomp, err = seccomp.GetDefaultProfile(s)
	default:
		s.Linux.Seccomp, err = seccomp.LoadProfile(profile, s)
	}
	if err != nil {
		return errdefs.InvalidParameter(fmt.Errorf("seccomp profile: %w", err))
	}
	return nil
}

// pauseError explains why a container cannot be paused.
func pauseError(c *ctr, err error) error {
	if s, serr := shim.ReadSpec(c.dir); err == nil || serr != nil || s.Native == nil {
		return err
	}
	return errdefs.NotImplemented(fmt.Errorf("this container cannot be paused: its runtime needs a cgroup for that, "+
		"and has none here (%w)", err))
}
