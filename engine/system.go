package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/api/types/volume"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/binds"
	"github.com/meshswarm/meshswarm/engine/cgroup"
	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/hostdevices"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/usage"
)

// Name is what `docker info` shows as the engine's version, so that users see which one it is.
const Name = "meshswarm"

// SystemInfo implements Docker's system backend.
func (e *Engine) SystemInfo(context.Context) (*system.Info, error) {
	host, _ := os.Hostname()
	total, _ := memory()
	cores, _, _ := usage.OwnCPU(machineRoot, runtime.NumCPU())
	manager, driver := cgroup.Find(), "none"
	if manager.Has("cpu") {
		driver = "systemd"
	}
	i := &system.Info{
		ID: Name, Name: host, ServerVersion: e.version(), Driver: e.runtimes.native.driver(), DockerRootDir: e.cfg.Dir,
		OSType: "linux", Architecture: machine(), KernelVersion: kernel(), OperatingSystem: osName(),
		NCPU: cores, MemTotal: total, SystemTime: time.Now().Format(time.RFC3339Nano),
		LoggingDriver: "json-file", CgroupDriver: driver, CgroupVersion: "2", DefaultRuntime: e.runtimes.name(),
		Runtimes:        map[string]system.RuntimeWithStatus{},
		SecurityOptions: []string{"name=rootless"},
		Plugins: system.PluginsInfo{
			Volume: []string{"local"}, Network: []string{"host", "null"}, Log: []string{"json-file", "local", "none"},
		},
		RegistryConfig: e.registrySettings.serviceConfig(),
		CDISpecDirs:    hostdevices.SpecDirs(),
		MemoryLimit:    true,
		CPUCfsQuota:    manager.Has("cpu"),
		PidsLimit:      true,
		Images:         len(e.images.List()),
	}
	i.Labels, i.Warnings = reportDamage(e.images, e.damage)
	if limitedToRange(e.runtimes.ids) {
		i.DriverStatus = [][2]string{{binds.RangeStatus, strconv.Itoa(os.Getuid())}}
	}
	if e.runtimes.configured != "" {
		i.Runtimes[e.runtimes.name()] = system.RuntimeWithStatus{}
	}
	if !e.runtimes.plain() && gvisor.Check() == nil {
		i.Runtimes[BuiltinRuntime] = system.RuntimeWithStatus{}
	}
	e.table.mu.Lock()
	defer e.table.mu.Unlock()
	for _, c := range e.table.all {
		i.Containers++
		switch {
		case c.Paused:
			i.ContainersPaused++
		case c.Running:
			i.ContainersRunning++
		default:
			i.ContainersStopped++
		}
	}
	return i, nil
}

// version is the engine's as users see it, with the runtime that they have chosen.
func (e *Engine) version() string {
	v := Name + "-" + e.cfg.Version
	if e.runtimes.native != nil {
		v += " (" + e.runtimes.native.Name + ")"
	}
	return v
}

func uname() (u unix.Utsname) {
	_ = unix.Uname(&u)
	return u
}

func machine() string { u := uname(); return unix.ByteSliceToString(u.Machine[:]) }
func kernel() string  { u := uname(); return unix.ByteSliceToString(u.Release[:]) }

func osName() string {
	data, _ := os.ReadFile("/etc/os-release")
	for line := range strings.Lines(string(data)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "PRETTY_NAME="); ok {
			return strings.Trim(name, `"`)
		}
	}
	return "Linux"
}

// SystemVersion implements Docker's system backend.
func (e *Engine) SystemVersion(context.Context) (types.Version, error) {
	v := types.Version{
		Version: Name + "-" + e.cfg.Version, APIVersion: api.DefaultVersion, MinAPIVersion: minAPIVersion,
		GoVersion: runtime.Version(), Os: "linux", Arch: runtime.GOARCH, KernelVersion: kernel(),
	}
	v.Platform.Name = "meshswarm's built-in container engine"
	v.Components = []types.ComponentVersion{{Name: "Engine", Version: v.Version, Details: map[string]string{
		"ApiVersion": v.APIVersion, "MinAPIVersion": v.MinAPIVersion, "Os": v.Os, "Arch": v.Arch,
	}}}
	return v, nil
}

// SystemDiskUsage implements Docker's system backend.
func (e *Engine) SystemDiskUsage(ctx context.Context, o backend.DiskUsageOptions) (*backend.DiskUsage, error) {
	u := &backend.DiskUsage{}
	if o.Volumes {
		//lint:ignore SA1019 the backend of this version needs it
		u.Volumes = &volume.DiskUsage{Items: e.volumes.usage()}
		for _, v := range u.Volumes.Items {
			u.Volumes.TotalSize += v.UsageData.Size
		}
	}
	if o.Images {
		//lint:ignore SA1019 the backend of this version needs it
		u.Images = &image.DiskUsage{Items: e.images.summaries(image.ListOptions{All: true})}
		_, u.Images.TotalSize = e.images.Usage()
	}
	if o.Containers {
		all, err := e.inspector.Containers(ctx, &container.ListOptions{All: true, Size: true})
		if err != nil {
			return nil, err
		}
		//lint:ignore SA1019 the backend of this version needs it
		u.Containers = &container.DiskUsage{Items: all}
	}
	return u, nil
}

// sizeOf returns the bytes of the files in a directory. They may be closed to the account, as those of a database are.
func sizeOf(dir string) int64 {
	size, whole := archive.SizeOf(dir)
	var out bytes.Buffer
	if !whole && runArchive(userns.Available(), archive.Request{Do: archive.Size, Root: dir}, nil, &out) == nil {
		_ = json.Unmarshal(out.Bytes(), &size)
	}
	return size
}

// writtenBytes returns the size of what the container with an ID has written, as far as that stays on the disk.
func (t *containerTable) writtenBytes(id string) int64 {
	return sizeOf(shim.Changes(t.runtimes.dir.path("c", id[:12])))
}
