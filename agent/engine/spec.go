package engine

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/oci/caps"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/meshswarm/meshswarm/agent/engine/images"
	"github.com/meshswarm/meshswarm/agent/engine/runsc"
	"github.com/meshswarm/meshswarm/agent/engine/shim"
)

const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// shimSpec writes what the container's shim and its runtime need, and returns the shim's part.
func (e *Engine) shimSpec(c *ctr) (s shim.Spec, err error) {
	s = shim.Spec{
		ID: c.ID[:12], TTY: c.Config.Tty, Stdin: c.Config.OpenStdin, Sysctls: map[string]string{},
	}
	e.mu.Lock()
	s.Clients = c.clients
	e.mu.Unlock()
	if s.LogSize, s.LogFiles, err = logLimits(c.HostConfig.LogConfig); err != nil {
		return s, err
	}
	if n := c.HostConfig.NetworkMode; !n.IsHost() && !n.IsContainer() { // Docker's defaults
		s.Sysctls["net.ipv4.ip_unprivileged_port_start"] = "0"
		s.Sysctls["net.ipv4.ping_group_range"] = "0 0"
	}
	for k, v := range c.HostConfig.Sysctls {
		if strings.HasPrefix(k, "net.") {
			s.Sysctls[k] = v
		}
	}
	if c.Direct {
		dir, err := c.sandboxDir()
		s.Args = []string{"sandbox", dir}
		return s, err
	}
	s.Runtime = e.runtime
	if e.native != nil {
		if s.Native, err = e.imageFolders(c.Image); err != nil {
			return s, err
		}
		s.Native.HideCgroups, s.Native.SingleUser = e.native.Name == "crun", e.ids.Single()
	} else {
		s.State = e.path("run", fmt.Sprintf("%s_sandbox:%[1]s.state", s.ID))
	}
	spec, err := e.ociSpec(c)
	if err != nil {
		return s, err
	}
	e.limit(c, &s, spec)
	bundle := filepath.Join(c.dir, shim.BundleDir)
	if err := os.MkdirAll(filepath.Join(bundle, "rootfs"), 0o755); err != nil {
		return s, err
	}
	if l := spec.Linux; len(l.UIDMappings) > 0 && s.Native == nil {
		s.UID, s.GID = int(l.UIDMappings[0].ContainerID), int(l.GIDMappings[0].ContainerID)
	} else if s.Native == nil {
		// The container may open raw sockets, if it has the capability. gVisor's own processes need it for that, and
		// as another user than root they have none.
		s.Runtime = append(slices.Clone(s.Runtime), "--net-raw")
	}
	data, err := json.Marshal(spec)
	if err != nil {
		return s, err
	}
	return s, os.WriteFile(filepath.Join(bundle, "config.json"), data, 0o600)
}

// ociSpec is the runtime's configuration of a container.
func (e *Engine) ociSpec(c *ctr) (*specs.Spec, error) {
	image, err := e.images.Get(c.Image)
	if err != nil {
		return nil, err
	}
	rootfs, err := e.images.RootFS(image.ID)
	if err != nil {
		return nil, err
	}
	files, done, err := e.imageFiles(c.Image)
	if err != nil {
		return nil, err
	}
	defer done()
	process, err := e.process(c, image, container.ExecOptions{
		User: c.Config.User, Tty: c.Config.Tty, WorkingDir: c.Config.WorkingDir,
		Cmd: slices.Concat([]string(c.Config.Entrypoint), []string(c.Config.Cmd)),
	})
	if err != nil {
		return nil, err
	}
	names, err := e.etcMounts(c)
	if err != nil {
		return nil, err
	}
	s := &specs.Spec{
		Version:  specs.Version,
		Process:  process,
		Root:     &specs.Root{Path: "rootfs"},
		Hostname: e.hostname(c),
		Mounts:   append(ociMounts(c), names...),
		Linux: &specs.Linux{
			Namespaces: []specs.LinuxNamespace{
				{Type: specs.PIDNamespace}, {Type: specs.MountNamespace}, {Type: specs.IPCNamespace},
				{Type: specs.UTSNamespace},
			},
		},
		Annotations: map[string]string{
			"dev.gvisor.spec.rootfs.source":  rootfs,
			"dev.gvisor.spec.rootfs.type":    "erofs",
			"dev.gvisor.spec.rootfs.overlay": "memory",
		},
	}
	if e.native != nil {
		return s, e.configure(c, s, names)
	}
	if _, err := os.Stat(c.written()); err == nil {
		s.Annotations["dev.gvisor.tar.rootfs.upper"] = c.written()
	}
	who, err := mappedUser(files, c, process.User)
	if err != nil {
		return nil, err
	}
	if os.Getuid() != 0 && who.UID != 0 {
		s.Linux.Namespaces = append(s.Linux.Namespaces, specs.LinuxNamespace{Type: specs.UserNamespace})
		s.Linux.UIDMappings = []specs.LinuxIDMapping{{ContainerID: who.UID, HostID: who.UID, Size: 1}}
		s.Linux.GIDMappings = []specs.LinuxIDMapping{{ContainerID: who.GID, HostID: who.GID, Size: 1}}
	}
	if err := resolveMounts(files, s.Mounts); err != nil {
		return nil, err
	}
	if c.HostConfig.ReadonlyRootfs {
		missing, err := missingMountPoint(files, s.Mounts)
		if err != nil {
			return nil, err
		}
		if s.Root.Readonly = missing == ""; !s.Root.Readonly {
			e.log.Warn("the container can write to its root file system, in memory only: its image has no "+
				"folder or file for a mount", "container", c.Name, "missing", missing)
		}
	}
	return s, nil
}

// hostname is the container's, or that of the container whose network it has.
func (e *Engine) hostname(c *ctr) string {
	if c.Config.Hostname != "" {
		return c.Config.Hostname
	}
	if n := c.HostConfig.NetworkMode; n.IsContainer() {
		if other, err := e.find(n.ConnectedContainer()); err == nil {
			return e.hostname(other)
		}
	}
	if c.HostConfig.NetworkMode.IsHost() {
		if name, err := os.Hostname(); err == nil {
			return name
		}
	}
	return c.ID[:12]
}

func ociMounts(c *ctr) []specs.Mount {
	return append([]specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc"},
		{Destination: "/dev", Type: "tmpfs", Source: "tmpfs", Options: []string{"nosuid", "mode=755"}},
		{Destination: "/dev/pts", Type: "devpts", Source: "devpts"},
		{Destination: "/dev/shm", Type: "tmpfs", Source: "shm", Options: []string{"nosuid", "nodev", "mode=1777"}},
		{Destination: "/sys", Type: "sysfs", Source: "sysfs", Options: []string{"nosuid", "noexec", "nodev", "ro"}},
	}, containerMounts(c)...)
}

// containerMounts are the mounts that the request names.
func containerMounts(c *ctr) (out []specs.Mount) {
	for _, m := range c.Mounts {
		o := specs.Mount{Destination: m.Destination, Type: "bind", Source: m.Source, Options: []string{"rbind"}}
		if m.Type == mount.TypeTmpfs {
			o = specs.Mount{Destination: m.Destination, Type: "tmpfs", Source: "tmpfs", Options: tmpfsOptions(c, m)}
		}
		if !m.RW {
			o.Options = append(o.Options, "ro")
		}
		out = append(out, o)
	}
	for target, options := range c.HostConfig.Tmpfs {
		o := specs.Mount{Destination: target, Type: "tmpfs", Source: "tmpfs", Options: tmpfsDefaults()}
		for _, v := range strings.Split(options, ",") {
			o.Options = addOption(o.Options, v)
		}
		out = append(out, o)
	}
	return out
}

func tmpfsDefaults() []string { return []string{"nosuid", "nodev", "noexec"} }

// addOption adds an option of a mount, in place of its opposite.
func addOption(all []string, o string) []string {
	if o == "" {
		return all
	}
	return append(slices.DeleteFunc(all, func(have string) bool { return have == "no"+o }), o)
}

func tmpfsOptions(c *ctr, p container.MountPoint) []string {
	out := tmpfsDefaults()
	for _, m := range c.HostConfig.Mounts {
		if m.Type != mount.TypeTmpfs || filepath.Clean(m.Target) != p.Destination || m.TmpfsOptions == nil {
			continue
		}
		if m.TmpfsOptions.SizeBytes > 0 {
			out = append(out, fmt.Sprintf("size=%d", m.TmpfsOptions.SizeBytes))
		}
		if m.TmpfsOptions.Mode != 0 {
			out = append(out, fmt.Sprintf("mode=%o", m.TmpfsOptions.Mode))
		}
		for _, o := range m.TmpfsOptions.Options {
			out = addOption(out, strings.Join(o, "="))
		}
	}
	return out
}

// process is a process in the container: its own, or another one of `docker exec`.
func (e *Engine) process(c *ctr, image images.Image, o container.ExecOptions) (*specs.Process, error) {
	files, done, err := e.imageFiles(image.ID.String())
	if err != nil {
		return nil, err
	}
	defer done()
	who, home, err := findUser(files, o.User, c.HostConfig.GroupAdd)
	if err != nil {
		return nil, err
	}
	set, err := capabilities(c.HostConfig.CapAdd, c.HostConfig.CapDrop, o.Privileged)
	if err != nil {
		return nil, errdefs.InvalidParameter(err)
	}
	p := &specs.Process{
		Terminal: o.Tty, User: who, Args: o.Cmd, Cwd: o.WorkingDir,
		Capabilities: &specs.LinuxCapabilities{Bounding: set, Effective: set, Permitted: set},
		OOMScoreAdj:  oomScore(c.HostConfig.OomScoreAdj),
	}
	if who.UID != 0 {
		p.Capabilities.Effective, p.Capabilities.Permitted = nil, nil
	}
	if p.Cwd == "" {
		p.Cwd = "/"
	}
	for _, u := range c.HostConfig.Ulimits {
		p.Rlimits = append(p.Rlimits, specs.POSIXRlimit{
			Type: "RLIMIT_" + strings.ToUpper(u.Name), Soft: uint64(u.Soft), Hard: uint64(u.Hard),
		})
	}
	p.Env = []string{defaultPath, "HOSTNAME=" + e.hostname(c), "HOME=" + home}
	if o.Tty {
		p.Env = append(p.Env, "TERM=xterm")
	}
	for _, v := range slices.Concat(c.Config.Env, o.Env) {
		key, _, given := strings.Cut(v, "=")
		p.Env = slices.DeleteFunc(p.Env, func(old string) bool { return strings.HasPrefix(old, key+"=") })
		if given {
			p.Env = append(p.Env, v)
		}
	}
	return p, nil
}

// capabilities are those of a process.
func capabilities(add, drop []string, privileged bool) ([]string, error) {
	if privileged {
		return runsc.Capabilities(), nil
	}
	basics := caps.DefaultCapabilities()
	isAll := func(name string) bool { return strings.EqualFold(name, "ALL") }
	if slices.ContainsFunc(add, isAll) {
		basics, add = runsc.Capabilities(), slices.DeleteFunc(slices.Clone(add), isAll)
	}
	return caps.TweakCapabilities(basics, add, drop, false)
}
