package executor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/engine/hostdevices"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/reason"
)

// This file gives tasks the devices of devices.Label. The node finds them, and the engine passes them to the container.

// deviceAccess returns how the engine's containers reach devices.
func (e Engine) deviceAccess() hostdevices.Access {
	switch {
	case e.Builtin() && (e.DefaultRuntime == "native" || e.rangeAccount() == 0), e.keepsGroupsOnRequest():
		return hostdevices.AsAccount
	case hasSecurityOption(e.Info, "rootless"):
		return hostdevices.WithoutGroups
	}
	return hostdevices.AsRoot
}

// keepGroups is the annotation with which crun leaves a container the supplementary groups of the account.
const keepGroups = "run.oci.keep_original_groups"

// keepsGroupsOnRequest reports whether the engine is a rootless Podman that honours keepGroups.
func (e Engine) keepsGroupsOnRequest() bool {
	passesAnnotations := e.Podman && !versions.LessThan(e.ServerVersion, "5")
	return passesAnnotations && hasSecurityOption(e.Info, "rootless") && filepath.Base(e.DefaultRuntime) == "crun"
}

// cdiSpecDirs returns where the engine reads CDI specs.
func (e Engine) cdiSpecDirs() ([]string, error) {
	switch {
	case e.Podman && versions.LessThan(e.ServerVersion, "5.4"):
		return nil, fmt.Errorf("its Podman %s ignores requests for CDI devices: they need 5.4", e.ServerVersion)
	case e.Podman:
		return hostdevices.SystemSpecDirs(), nil
	case len(e.CDISpecDirs) == 0:
		return nil, errors.New(`its Docker has no CDI: that needs version 28.2, or version 25 with ` +
			`"features": {"cdi": true} in daemon.json`)
	}
	return e.CDISpecDirs, nil
}

// addDevice adds a device to a container's configuration, or returns why a task cannot have it on this node.
func (e Engine) addDevice(h *container.HostConfig, d devices.Device) error {
	find := e.findPath
	if d.IsCDI() {
		find = e.findCDI
	}
	files, err := find(h, d)
	if err != nil && !errors.Is(err, hostdevices.ErrBlocked) {
		return err
	}
	inGVisor := e.DefaultRuntime == gVisorRuntime || strings.HasPrefix(e.DefaultRuntime, state.GVisor)
	if e.Builtin() && inGVisor {
		return errors.New("it runs tasks in gVisor, which has no devices: `meshswarm doctor` there says how to get " +
			"the native runtime")
	}
	if err != nil { // only now, because its remedy would not help in gVisor
		return err
	}
	if e.keepsGroupsOnRequest() && slices.ContainsFunc(files, hostdevices.File.NeedsGroup) {
		h.Annotations = map[string]string{keepGroups: "1"}
	}
	return nil
}

func (e Engine) findPath(h *container.HostConfig, d devices.Device) ([]hostdevices.File, error) {
	access := e.deviceAccess()
	files, err := hostdevices.Find(d.Path, d.Target)
	if err != nil {
		return nil, err
	}
	if err := access.Check(files, d.Permissions); err != nil {
		return nil, err
	}
	add := func(source, target string) {
		h.Devices = append(h.Devices,
			container.DeviceMapping{PathOnHost: source, PathInContainer: target, CgroupPermissions: d.Permissions})
	}
	switch {
	case e.Builtin(): // it finds the files again when the container starts
		add(d.Path, d.Target)
	case hostdevices.IsUSBDir(d.Path):
		bindDevice(h, d.Path, d.Target)
		if access == hostdevices.AsRoot {
			h.DeviceCgroupRules = append(h.DeviceCgroupRules, hostdevices.USBDevices+" "+d.Permissions)
		}
	default: // engines differ in how they treat links and directories
		for _, f := range files {
			if f.Path != f.Target && !e.renamesDevices() {
				bindDevice(h, f.Path, f.Target)
				continue
			}
			add(f.Path, f.Target)
		}
	}
	return files, nil
}

// renamesDevices reports whether the engine can give a device another path in the container. In a user namespace,
// Docker's runtime cannot make devices, and binds the machine's file at the container's path, which does not exist.
func (e Engine) renamesDevices() bool {
	return e.Podman || (!hasSecurityOption(e.Info, "rootless") && !inUserNamespace())
}

// inUserNamespace reports whether the machine itself is in a user namespace, as an unprivileged container of LXC is.
var inUserNamespace = sync.OnceValue(func() bool {
	ids, err := os.ReadFile("/proc/self/uid_map")
	return err == nil && !strings.Contains(string(ids), "4294967295")
})

// bindDevice mounts a device or a directory of them, unless its place is taken. Read-only applies to the file's mode
// and owner; writing to the device still works.
func bindDevice(h *container.HostConfig, source, target string) {
	if !slices.ContainsFunc(h.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == target }) {
		h.Mounts = append(h.Mounts, mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: true})
	}
}

func (e Engine) findCDI(h *container.HostConfig, d devices.Device) ([]hostdevices.File, error) {
	dirs, err := e.cdiSpecDirs()
	if err != nil {
		return nil, err
	}
	specs := hostdevices.ReadSpecs(dirs)
	names, err := specs.Choose(d, e.deviceAccess())
	if err != nil {
		return nil, err
	}
	if len(h.DeviceRequests) == 0 {
		h.DeviceRequests = []container.DeviceRequest{{Driver: "cdi"}}
	}
	request := &h.DeviceRequests[0]
	request.DeviceIDs = slices.Compact(slices.Sorted(slices.Values(append(request.DeviceIDs, names...))))
	edits, err := specs.Edits(names)
	return edits.Files, err
}

// addDevices gives a container the devices of its label, and its generic resources whose names are CDI devices.
func (c *controller) addDevices(h *container.HostConfig, info Engine) error {
	if c.task.Task.Files { // its container never starts
		return nil
	}
	all := devices.Of(&c.task.Spec)
	for _, r := range c.task.Task.GenericResources {
		if r.NamedResourceSpec == nil {
			continue
		}
		if d, err := devices.Parse(r.NamedResourceSpec.Value); err == nil && d.Name != "" {
			all = append(all, d)
		}
	}
	for _, d := range all {
		if err := info.addDevice(h, d); err != nil {
			return reason.Errorf("this node cannot give the task %s: %s", reason.Private(d.Describe()),
				reason.Private(err.Error()))
		}
	}
	return nil
}

// checkDevices returns state.NodeFindings.Devices and BlockedDevices.
func (e Engine) checkDevices(entries []string) (found map[string]string, blocked []string) {
	found = map[string]string{}
	for _, entry := range entries {
		d, err := devices.Parse(entry)
		if err == nil {
			err = e.addDevice(&container.HostConfig{}, d)
		}
		found[entry] = ""
		if err != nil {
			found[entry] = err.Error()
		}
		if errors.Is(err, hostdevices.ErrBlocked) {
			blocked = append(blocked, entry)
		}
	}
	return found, blocked
}

// deviceReports answers the leader's questions about devices.
type deviceReports struct {
	engine *engineClient
	log    *slog.Logger

	logged sync.Map // the last reason why tasks cannot use each device that this node has
}

func (r *deviceReports) look(ctx context.Context, d devices.Device) (state.BindSource, error) {
	info, err := r.engine.info(ctx)
	if err != nil {
		return "", err
	}
	err = info.addDevice(&container.HostConfig{}, d)
	if err == nil {
		r.logged.Delete(d)
		return state.SourcePresent, nil
	}
	if errors.Is(err, hostdevices.ErrMissing) {
		return state.SourceMissing, nil
	}
	if last, _ := r.logged.Swap(d, err.Error()); last != err.Error() {
		r.log.Warn("tasks cannot use a device of this node", "device", d.Source(), "err", err)
	}
	return state.SourceDoubtful, nil
}
