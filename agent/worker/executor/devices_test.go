package executor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/state/devices"
)

// An engine that would silently start the task without its device counts as lacking it.
func TestDevicesOfEngines(t *testing.T) {
	dir := t.TempDir()
	const spec = `{kind: nvidia.com/gpu, devices: [{name: "0", containerEdits: {deviceNodes: [{path: /dev/null}]}}]}`
	if err := os.WriteFile(filepath.Join(dir, "gpu.yaml"), []byte(spec), 0o644); err != nil {
		t.Fatal(err)
	}
	rootless := Engine{SecurityOptions: []string{"name=rootless"}}
	for _, c := range []struct {
		engine      Engine
		entry, want string
	}{
		{Engine{CDISpecDirs: []string{dir}}, "nvidia.com/gpu*1", "cdi nvidia.com/gpu=0"},
		{Engine{}, "nvidia.com/gpu*1", "its Docker has no CDI"},
		{Engine{ServerVersion: "4.3.1", Podman: true}, "nvidia.com/gpu*1", "they need 5.4"},
		{Engine{ID: BuiltinID, DefaultRuntime: "runsc"}, "/dev/null", "gVisor"},
		{Engine{Podman: true}, "/dev/null:/dev/a:r", "/dev/null /dev/a r"},
		{rootless, "/dev/null:/dev/a", "bind /dev/null /dev/a"},
	} {
		var h container.HostConfig
		var got []string
		d, _ := devices.Parse(c.entry)
		if err := c.engine.addDevice(&h, d); err != nil {
			got = append(got, err.Error())
		}
		for _, r := range h.DeviceRequests {
			got = append(append(got, r.Driver), r.DeviceIDs...)
		}
		for _, m := range h.Devices {
			got = append(got, m.PathOnHost, m.PathInContainer, m.CgroupPermissions)
		}
		for _, m := range h.Mounts {
			got = append(got, string(m.Type), m.Source, m.Target)
		}
		if !strings.Contains(strings.Join(got, " "), c.want) {
			t.Errorf("%s: %q, want %q", c.entry, got, c.want)
		}
	}
}

// Projects often list /dev/bus/usb under both devices and volumes, and Docker refuses two mounts at one place.
func TestDeviceBesideItsMount(t *testing.T) {
	h := container.HostConfig{Mounts: []mount.Mount{{Source: "/dev/bus/usb", Target: "/dev/bus/usb/"}}}
	bindDevice(&h, "/dev/bus/usb", "/dev/bus/usb")
	if len(h.Mounts) != 1 {
		t.Errorf("mounts: %+v", h.Mounts)
	}
}
