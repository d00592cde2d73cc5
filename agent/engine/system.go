package engine

import (
	"context"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/docker/docker/api"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/system"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/engine/runsc"
)

// Name is what `docker info` shows as the engine's version, so that users see which one it is.
const Name = "meshswarm"

// SystemInfo implements Docker's system backend.
func (e *Engine) SystemInfo(context.Context) (*system.Info, error) {
	host, _ := os.Hostname()
	total, _ := memory()
	manager, driver := findSystemd(), "none"
	if manager.has("cpu") {
		driver = "systemd"
	}
	i := &system.Info{
		ID: Name, Name: host, ServerVersion: e.version(), Driver: e.native.driver(), DockerRootDir: e.cfg.Dir,
		OSType: "linux", Architecture: machine(), KernelVersion: kernel(), OperatingSystem: osName(),
		NCPU: runtime.NumCPU(), MemTotal: total, SystemTime: time.Now().Format(time.RFC3339Nano),
		LoggingDriver: "json-file", CgroupDriver: driver, CgroupVersion: "2", DefaultRuntime: e.runtimeName(),
		Runtimes:        map[string]system.RuntimeWithStatus{},
		SecurityOptions: []string{"name=rootless"},
		Plugins: system.PluginsInfo{
			Volume: []string{"local"}, Network: []string{"host", "null"}, Log: []string{"json-file", "local", "none"},
		},
		RegistryConfig: e.registryConfig(),
		MemoryLimit:    true,
		CPUCfsQuota:    manager.has("cpu"),
		PidsLimit:      true,
		Images:         len(e.images.List()),
	}
	if e.native != nil {
		i.Runtimes[e.runtimeName()] = system.RuntimeWithStatus{}
	}
	if runsc.Check() == nil {
		i.Runtimes[BuiltinRuntime] = system.RuntimeWithStatus{}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.containers {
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
	if e.native != nil {
		v += " (" + e.native.Name + ")"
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
