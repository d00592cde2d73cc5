package executor

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"
)

// Podman has Docker's API. The differences are in the files podman*.go, and where Engine.Podman is checked.

const podmanHeader = "Libpod-Api-Version"

// Engine is an engine's description of itself, in Docker's form.
type Engine struct {
	system.Info
	Podman bool
}

// BuiltinID is the ID of the engine that is part of this program.
const BuiltinID = "meshswarm"

// Builtin reports whether the engine is the one in this program.
func (e Engine) Builtin() bool { return e.ID == BuiltinID }

// InspectEngine returns an engine's description. It detects Podman with a ping, so that it needs only one info request:
// for each of those, Podman looks up the packages of its programs, which takes seconds on a busy machine.
func InspectEngine(ctx context.Context, api *client.Client) (Engine, error) {
	header, _, err := getRaw(ctx, api, "_ping")
	if err != nil || header.Get(podmanHeader) == "" {
		info, err := api.Info(ctx) // if the engine does not answer, this error explains it best
		return Engine{Info: info}, err
	}
	_, text, err := getRaw(ctx, api, "v1.41/info")
	if err != nil {
		return Engine{}, err
	}
	var answer struct {
		system.Info
		Rootless bool
	}
	if err := json.Unmarshal(text, &answer); err != nil {
		return Engine{}, fmt.Errorf("podman: %w", err)
	}
	e := Engine{Info: answer.Info, Podman: true}
	if slices.Contains(e.Plugins.Log, podmanLogFile) { // an empty list stands for all drivers
		e.Plugins.Log = append(e.Plugins.Log, "json-file") // it accepts that name, too
	}
	if answer.Rootless {
		e.SecurityOptions = append(e.SecurityOptions, "name=rootless")
		if e.CgroupVersion == "1" { // Podman reports limits that it does not enforce
			e.CgroupDriver = "none"
			e.MemoryLimit, e.CPUCfsQuota, e.PidsLimit = false, false, false
		}
	}
	// Without systemd, rootless crun starts a task without the limit. Such services have to keep starting.
	startsAnyway := answer.Rootless && e.CgroupDriver != "systemd" && filepath.Base(e.DefaultRuntime) == "crun"
	if e.CgroupVersion == "2" && !e.MemoryLimit && !startsAnyway { // otherwise the request is not worth its time
		e.PidsLimit = e.PidsLimit && !lacksPidsController(ctx, api)
	}
	return e, nil
}

// lacksPidsController reports whether Podman is known to have no controller for processes. With cgroup v2, its
// description in Docker's form always claims one.
func lacksPidsController(ctx context.Context, api *client.Client) bool {
	var own struct {
		Host *struct{ CgroupControllers []string }
	}
	_, text, err := getRaw(ctx, api, "v4.0.0/libpod/info")
	if err != nil || json.Unmarshal(text, &own) != nil || own.Host == nil {
		return false // a task with the limit then fails with Podman's own error
	}
	return !slices.Contains(own.Host.CgroupControllers, "pids")
}

// dropsUlimits reports whether the engine silently ignores a container's ulimits, as rootless Podman did before 5.5.
func (e Engine) dropsUlimits() bool {
	return e.Podman && hasSecurityOption(e.Info, "rootless") && versions.LessThan(e.ServerVersion, "5.5")
}

// getRaw makes a request that Docker's client does not have.
func getRaw(ctx context.Context, api *client.Client, path string) (http.Header, []byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine/"+path, nil)
	if err != nil {
		return nil, nil, err
	}
	resp, err := withoutKeepAlives(api).Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %.200s", path, resp.Status, text)
	}
	return resp.Header, text, err
}

// healthOf returns nil for a container without a health check. Podman reports an empty health then.
func healthOf(s *container.State) *container.Health {
	if s.Health == nil || s.Health.Status == "" || s.Health.Status == container.NoHealthcheck {
		return nil
	}
	return s.Health
}

// createContentVolume creates the volume for secrets and configs, so that the mount only has to name it. Podman ignores
// the options of a volume that it creates together with a container, and files that belong in memory would be on disk.
func (sb *taskSandbox) createContentVolume(ctx context.Context, m *mount.Mount) error {
	o := m.VolumeOptions
	m.Source = sb.name
	if m.Target == largeMount { // a name like those of unnamed volumes, so that it does not count as data
		m.Source = fmt.Sprintf("%x", sha256.Sum256([]byte(sb.name)))
	}
	_, err := sb.engine.api.VolumeCreate(ctx, volume.CreateOptions{
		Name:       m.Source,
		Labels:     o.Labels,
		Driver:     o.DriverConfig.Name,
		DriverOpts: o.DriverConfig.Options,
	})
	m.VolumeOptions = &mount.VolumeOptions{NoCopy: o.NoCopy}
	return wrap("make the volume for secrets and configs", err)
}

// withValues drops the environment variables without a value. For NAME, and even for NAME*, Podman would give the task
// the variables of its own process on the node.
func withValues(env []string) []string {
	return slices.DeleteFunc(slices.Clone(env), func(v string) bool { return !strings.Contains(v, "=") })
}
