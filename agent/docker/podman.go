package docker

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
)

// Podman has Docker's API. The differences are in this file, and where Engine.Podman is checked.

const (
	podmanHeader = "Libpod-Api-Version"
	// defaultHealthInterval is Docker's.
	defaultHealthInterval = 30 * time.Second
)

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
	if answer.Rootless {
		e.SecurityOptions = append(e.SecurityOptions, "name=rootless")
		if e.CgroupVersion == "1" { // Podman reports limits that it does not enforce
			e.CgroupDriver = "none"
			e.MemoryLimit, e.CPUCfsQuota, e.PidsLimit = false, false, false
		}
	}
	return e, nil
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

// runHealthChecks runs the health checks of a running container when they are due, until stop is called or ctx ends.
// That is necessary for Podman only: it leaves them to systemd's timers, where those exist, and sends no events about
// the results.
func (c *controller) runHealthChecks(ctx context.Context) (stop func()) {
	if engine, err := c.engine.info(ctx); err != nil || !engine.Podman {
		return func() {} // the caller also notices an engine that is away, and starts again
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		found, err := c.inspect(ctx)
		if err != nil || found == nil {
			return
		}
		if healthOf(found.State) == nil || found.Config.Healthcheck == nil {
			return
		}
		interval := found.Config.Healthcheck.Interval
		if interval <= 0 {
			interval = defaultHealthInterval
		}
		for range ctxtime.Ticks(ctx, interval) {
			path := "v4.0.0/libpod/containers/" + url.PathEscape(found.ID) + "/healthcheck"
			if _, _, err := getRaw(ctx, c.engine.api, path); err != nil {
				c.log.Debug("health check", "err", err)
			}
			c.events.kick(c.id)
		}
	}()
	return func() {
		cancel()
		<-done
	}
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
