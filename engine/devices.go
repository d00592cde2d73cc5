package engine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	cdi "tags.cncf.io/container-device-interface/specs-go"

	"github.com/meshswarm/meshswarm/engine/hostdevices"
	"github.com/meshswarm/meshswarm/engine/shim"
)

// A user namespace cannot make devices, so a container gets bind mounts of the machine's. No control group limits them,
// so their permissions (rwm) have no effect. Links and CDI specs are read at each start.

// checkDevices rejects the requests for devices that the engine cannot fulfil.
func checkDevices(host *container.HostConfig) error {
	for _, r := range host.DeviceRequests {
		if r.Driver != "cdi" {
			return refuse("drivers for devices (DeviceRequests)", "write a CDI name: --device nvidia.com/gpu=all")
		}
	}
	return nil
}

// addDevices adds a container's devices to its configurations, and returns their files.
func (l *launcher) addDevices(c *ctr, s *shim.Spec, o *specs.Spec) (all []hostdevices.File, _ error) {
	if len(c.HostConfig.Devices)+len(c.HostConfig.DeviceRequests) == 0 {
		return nil, nil
	}
	if l.runtimes.of(c) == nil {
		return nil, refuse("devices in gVisor", "use the native runtime")
	}
	edits, err := cdiEdits(c.HostConfig.DeviceRequests)
	if err != nil {
		return nil, errdefs.InvalidParameter(fmt.Errorf("add CDI devices: %w", err))
	}
	l.applyEdits(c, edits, s, o)
	all = edits.Files
	for _, d := range c.HostConfig.Devices {
		target := cmp.Or(d.PathInContainer, d.PathOnHost)
		files, err := hostdevices.Find(d.PathOnHost, target)
		if err != nil {
			return nil, errdefs.InvalidParameter(fmt.Errorf("add a device: %w", err))
		}
		all = append(all, files...)
		if hostdevices.IsUSBDir(d.PathOnHost) {
			mountDevice(o, d.PathOnHost, target)
			continue
		}
		for _, f := range files {
			mountDevice(o, f.Path, f.Target)
		}
	}
	return all, nil
}

// mountDevice mounts a device, unless its place is taken. The mount is read-only, so that the container cannot change
// the file's mode or owner; writing to the device still works.
func mountDevice(o *specs.Spec, source, target string) {
	if !slices.ContainsFunc(o.Mounts, func(m specs.Mount) bool { return m.Destination == target }) {
		o.Mounts = append(o.Mounts, bindMount(source, target, "ro"))
	}
}

func cdiEdits(requests []container.DeviceRequest) (hostdevices.Edits, error) {
	var names []string
	for _, r := range requests {
		names = append(names, r.DeviceIDs...)
	}
	if len(names) == 0 {
		return hostdevices.Edits{}, nil
	}
	return hostdevices.ReadSpecs(hostdevices.SpecDirs()).Edits(names)
}

// applyEdits adds what CDI specs ask for.
func (l *launcher) applyEdits(c *ctr, e hostdevices.Edits, s *shim.Spec, o *specs.Spec) {
	s.DeviceEnv, s.DeviceGroups = e.Env, e.Groups
	addDeviceSettings(*s, o.Process)
	for _, f := range e.Files {
		mountDevice(o, f.Path, f.Target)
	}
	for _, m := range e.Mounts {
		o.Mounts = append(o.Mounts, cdiMount(m))
	}
	for _, h := range e.Hooks {
		if h.HookName != hostdevices.RunHook {
			l.log.Warn("a hook of a CDI spec does not run", "container", c.Name, "hook", h.HookName, "args", h.Args)
			continue
		}
		o.Hooks = cmp.Or(o.Hooks, &specs.Hooks{})
		o.Hooks.CreateContainer = append(o.Hooks.CreateContainer,
			specs.Hook{Path: h.Path, Args: h.Args, Env: h.Env, Timeout: h.Timeout})
	}
}

func cdiMount(m cdi.Mount) specs.Mount {
	if hostdevices.IsBind(m) {
		return bindMount(m.HostPath, m.ContainerPath, m.Options...)
	}
	return specs.Mount{Destination: m.ContainerPath, Type: m.Type, Source: m.HostPath, Options: m.Options}
}

// addDeviceSettings gives a process the variables and groups of its container's CDI devices. As in Docker, they replace
// variables of the same name.
func addDeviceSettings(s shim.Spec, p *specs.Process) {
	for _, v := range s.DeviceEnv {
		name, _, _ := strings.Cut(v, "=")
		p.Env = slices.DeleteFunc(p.Env, func(old string) bool { return strings.HasPrefix(old, name+"=") })
		p.Env = append(p.Env, v)
	}
	for _, g := range s.DeviceGroups {
		if g != 0 && !slices.Contains(p.User.AdditionalGids, g) {
			p.User.AdditionalGids = append(p.User.AdditionalGids, g)
		}
	}
}

// boundDevices returns the devices that a container has through bind mounts. Only directories in memory, as /dev is,
// are searched.
func (c *ctr) boundDevices() (all []hostdevices.File) {
	for m, st := range c.binds {
		var fs unix.Statfs_t
		inMemory := unix.Statfs(m.Source, &fs) == nil && fs.Type == unix.TMPFS_MAGIC
		if st.Mode&unix.S_IFMT != unix.S_IFDIR || inMemory {
			files, _ := hostdevices.Find(m.Source, m.Destination) // most mounts have none
			all = append(all, files...)
		}
	}
	return all
}

// keepGroupsProfile lets setgroups succeed without effect. The account's groups have no IDs in the container, so a
// process that switches from root to another user could not get them back.
func keepGroupsProfile() *specs.LinuxSeccomp {
	return &specs.LinuxSeccomp{
		DefaultAction: specs.ActAllow, Architectures: []specs.Arch{specs.ArchX86, specs.ArchARM},
		Syscalls: []specs.LinuxSyscall{
			{Names: []string{"setgroups", "setgroups32"}, Action: specs.ActErrno, ErrnoRet: new(uint)},
		},
	}
}
