package engine

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/oci/caps"
	"github.com/moby/sys/signal"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/meshswarm/meshswarm/engine/cgroup"
	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/oomscore"
)

const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// sandboxCommand is the argument by which this program becomes a sandbox.
const sandboxCommand = "sandbox"

// A container of the sandbox's image may run one of these commands instead of a sandbox. They read and write volumes
// for the node (agent/volume/copier, agent/worker/seed).
const (
	copierCommand = "copier"
	seederCommand = "seeder"
)

// shimSpec writes what the container's runtime needs, and returns the shim's part.
func (l *launcher) shimSpec(c *ctr) (s shim.Spec, err error) {
	n := c.HostConfig.NetworkMode
	s = shim.Spec{
		ID: c.ID[:12], TTY: c.Config.Tty, Stdin: c.Config.OpenStdin, Console: c.HostConfig.ConsoleSize,
		StdinStays: !c.Config.StdinOnce, Network: !n.IsHost() && !n.IsContainer(), Sysctls: map[string]string{},
		Build: c.build,
	}
	l.table.mu.Lock()
	s.Clients = c.clients
	l.table.mu.Unlock()
	s.LogAttrs, _ = l.table.current(c).logAttrs() // its creation has warned
	if s.LogSize, s.LogFiles, err = logLimits(c.HostConfig.LogConfig); err != nil {
		return s, err
	}
	stop, grace := c.stopping(container.StopOptions{})
	number, _ := signal.ParseSignal(stop)
	s.StopSignal, s.StopTime = max(0, int(number)), grace
	if c.Direct {
		var dir string
		dir, err = c.sandboxDir()
		s.Args = []string{sandboxCommand, dir}
		for _, command := range []string{copierCommand, seederCommand} {
			if slices.Contains(c.Config.Entrypoint, command) {
				s.Args[0] = command
			}
		}
	} else {
		err = l.writeBundle(c, &s)
	}
	if !l.runtimes.plain() { // there, a sandbox is a process of its own under Landlock
		l.shareShim(c, &s)
	}
	if s.Network { // Docker's default
		s.Sysctls["net.ipv4.ip_unprivileged_port_start"] = "0"
	}
	l.allowPing(c, &s)
	for k, v := range c.HostConfig.Sysctls {
		if strings.HasPrefix(k, "net.") {
			s.Sysctls[k] = v
		}
	}
	if err == nil && l.runtimes.plain() {
		err = l.withoutNamespaces(c, &s)
	}
	return s, err
}

// shareShim lets one process serve a task: a sandbox runs in its shim, and the shim of its task takes it over.
func (l *launcher) shareShim(c *ctr, s *shim.Spec) {
	if c.Direct && s.Args[0] == sandboxCommand {
		s.Sandbox = s.Args[1]
	}
	if n := c.HostConfig.NetworkMode; !c.Direct && c.isTask() && n.IsContainer() {
		if box, err := l.table.find(n.ConnectedContainer()); err == nil && box.Direct {
			s.TakesOver = box.dir
		}
	}
}

// writeBundle writes the runtime's configuration of a container, and completes the shim's.
func (l *launcher) writeBundle(c *ctr, s *shim.Spec) error {
	files, done, err := l.images.files(c.Image)
	if err != nil {
		return err
	}
	defer done()
	o, err := l.ociSpec(c, files)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(c.dir, shim.BundleDir, "rootfs"), 0o755); err != nil {
		return err
	}
	who := l.filesOwner(c, files, o.Process.User)
	if l.ids.Single() {
		s.UID, s.GID = int(who.UID), int(who.GID)
		if err := l.volumes.noteOwner(c.Mounts, who); err != nil {
			return err
		}
	} else if err := l.adoptVolumes(c, who); err != nil {
		return err
	}
	devices, err := l.addDevices(c, s, o)
	if err != nil {
		return err
	}
	if limitedToRange(l.ids) {
		l.planRange(c, files, s, o.Process.User, who)
		l.planDeviceGroups(c, s.Range, devices)
	}
	runtime := l.runtimes.of(c)
	s.Launch, s.MemoryLimit = runtime != nil && runtime.Name == NativeRuntime, c.HostConfig.Memory
	s.GroupLimits = cgroup.Find().GroupLimits(c.limits(), runtime != nil)
	if len(s.GroupLimits) > 0 {
		s.Unit = fmt.Sprintf("meshswarm-%s-%s.scope", s.ID, newID()[:8]) // the last start's may still be there
	}
	o.Mounts = append(o.Mounts, containerMounts(c, s, runtime == nil)...)
	if err := l.applyVolumeOptions(c, s, o.Mounts); err != nil {
		return err
	}
	if runtime == nil {
		err = l.configureGVisor(c, files, s, o)
	} else {
		l.allowSudo(files, o.Process)
		err = l.configureNative(c, runtime, s, o)
	}
	if err != nil {
		return err
	}
	l.fitProcess(*s, o.Process)
	sortMounts(o.Mounts, files)
	return jsonfile.Write(filepath.Join(c.dir, shim.BundleConfig), o)
}

// ociSpec returns the part of a container's OCI configuration that is the same for all runtimes. files are its image's
// files.
func (l *launcher) ociSpec(c *ctr, files fs.FS) (*specs.Spec, error) {
	process, err := l.process(c, files, container.ExecOptions{
		User: c.Config.User, Tty: c.Config.Tty, WorkingDir: c.Config.WorkingDir,
		Cmd: slices.Concat([]string(c.Config.Entrypoint), []string(c.Config.Cmd)),
	})
	if err != nil {
		return nil, err
	}
	o := &specs.Spec{
		Version: specs.Version, Process: process, Root: &specs.Root{Path: "rootfs"},
		Hostname: l.table.hostname(c), Domainname: c.Config.Domainname,
		Linux: &specs.Linux{
			Namespaces: []specs.LinuxNamespace{
				{Type: specs.PIDNamespace}, {Type: specs.MountNamespace}, {Type: specs.IPCNamespace},
				{Type: specs.UTSNamespace},
			},
		},
	}
	o.Mounts, err = l.etcMounts(c)
	if init := c.HostConfig.Init; init != nil && *init {
		process.Args = native.Init(process.Args)
		l.mountInit(o)
	}
	return o, err
}

// hostname is the container's, or that of the container whose network it has.
func (t *containerTable) hostname(c *ctr) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.hostnameLocked(c)
}

func (t *containerTable) hostnameLocked(c *ctr) string {
	if c.Config.Hostname != "" {
		return c.Config.Hostname
	}
	if n := c.HostConfig.NetworkMode; n.IsContainer() {
		if other, err := t.findLocked(n.ConnectedContainer()); err == nil && other != c {
			return t.hostnameLocked(other)
		}
	}
	if c.HostConfig.NetworkMode.IsHost() {
		if name, err := os.Hostname(); err == nil {
			return name
		}
	}
	return c.ID[:12]
}

// process returns the OCI configuration of a container's first process, or of a `docker exec`. Users and groups are
// looked up in files.
func (l *launcher) process(c *ctr, files fs.FS, o container.ExecOptions) (*specs.Process, error) {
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
		OOMScoreAdj:  new(c.oomScore(oomscore.Own())),
	}
	if who.UID != 0 {
		p.Capabilities.Effective, p.Capabilities.Permitted = nil, nil
	}
	p.Cwd = cmp.Or(p.Cwd, "/")
	if value, given := securityOption(c, "no-new-privileges"); given {
		p.NoNewPrivileges, _ = strconv.ParseBool(cmp.Or(value, "true"))
	}
	for _, u := range c.HostConfig.Ulimits {
		p.Rlimits = append(p.Rlimits, specs.POSIXRlimit{
			Type: "RLIMIT_" + strings.ToUpper(u.Name), Soft: uint64(u.Soft), Hard: uint64(u.Hard),
		})
	}
	p.Env = []string{defaultPath, "HOSTNAME=" + l.table.hostname(c), "HOME=" + home}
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

// execProcess returns the OCI configuration of another process in a container that runs with this spec.
func (l *launcher) execProcess(c *ctr, o container.ExecOptions, s shim.Spec) (json.RawMessage, error) {
	files, done, err := l.userFiles(c)
	if err != nil {
		return nil, err
	}
	defer done()
	p, err := l.process(c, files, o)
	if err != nil {
		return nil, err
	}
	addDeviceSettings(s, p)
	adaptProcess(s, p)
	l.fitProcess(s, p)
	return json.Marshal(p)
}

// userFiles returns the files in which the users of a running container are looked up. It may have added users to those
// of its image, unless it has changed its root.
func (l *launcher) userFiles(c *ctr) (files fs.FS, done func(), err error) {
	if live := liveFiles(l.table.nativePid(c)); live != 0 {
		if _, err := fs.Stat(live, "etc/passwd"); err == nil {
			return live, func() {}, nil
		}
	}
	return l.images.files(c.Image)
}

// capabilities returns Docker's default capabilities with --cap-add and --cap-drop applied, or all if privileged is
// set.
func capabilities(add, drop []string, privileged bool) ([]string, error) {
	if privileged {
		return gvisor.Capabilities(), nil
	}
	basics := caps.DefaultCapabilities()
	isAll := func(name string) bool { return strings.EqualFold(name, "ALL") }
	if slices.ContainsFunc(add, isAll) {
		basics = gvisor.Capabilities()
		add = slices.DeleteFunc(slices.Clone(add), isAll)
	}
	return caps.TweakCapabilities(basics, add, drop, false)
}
