package engine

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// validName matches the names of containers and volumes.
var validName = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

// creator checks the request for a container, completes it from the image, and prepares its mounts.
type creator struct {
	table    *containerTable
	runtimes *runtimes
	images   *imageStore
	volumes  *volumes
	launcher *launcher
}

// ContainerCreate implements Docker's container backend.
func (cr *creator) ContainerCreate(
	ctx context.Context, req backend.ContainerCreateConfig,
) (out container.CreateResponse, err error) {
	cfg, host := req.Config, req.HostConfig
	host = cmp.Or(host, &container.HostConfig{})
	if err := cr.checkRequest(cfg, host); err != nil {
		return out, err
	}
	c := &ctr{
		ID: newID(), Created: time.Now().UTC(), Config: cfg, HostConfig: host,
		changed: make(chan struct{}),
	}
	c.dir = cr.runtimes.dir.path("c", c.ID[:12])
	if cr.images.isSandbox(cfg.Image) {
		c.Direct, c.Image = true, cfg.Image
	} else {
		image, err := cr.images.Get(cfg.Image)
		if err != nil {
			return out, err
		}
		c.Image = image.ID.String()
		if err := merge(cfg, image); err != nil {
			return out, err
		}
	}
	cr.setDefaults(c)
	if err := cr.launcher.checkRuntime(c); err != nil {
		return out, err
	}
	warnings := append(logWarnings(host.LogConfig), cr.runtimes.lowerUlimits(c)...)
	if _, err := c.logAttrs(); err != nil { // not refused, because services that 0.6 has accepted must keep starting
		warnings = append(warnings, err.Error())
	}
	if err := c.makeDir(); err != nil {
		return out, err
	}
	if c.imageInUse, err = cr.images.useFor(c); err != nil {
		return out, errors.Join(err, os.RemoveAll(c.dir))
	}
	defer func() {
		if err != nil {
			c.imageInUse()
			err = errors.Join(err, cr.removeAnonymous(ctx, c), os.RemoveAll(c.dir))
		}
	}()
	if err := cr.makeMounts(ctx, c); err != nil {
		return out, err
	}
	if err := cr.table.add(c, req.Name); err != nil {
		return out, err
	}
	cr.table.emit(c, events.ActionCreate, nil)
	return container.CreateResponse{ID: c.ID, Warnings: warnings}, nil
}

// setDefaults fills in Docker's defaults for the fields that the request leaves out and that users can see.
func (cr *creator) setDefaults(c *ctr) {
	if c.Config.NetworkDisabled {
		c.HostConfig.NetworkMode = "none"
	}
	if c.Config.Hostname == "" && !c.HostConfig.NetworkMode.IsContainer() {
		c.Config.Hostname = cr.table.hostname(c)
	}
	c.HostConfig.RestartPolicy.Name = cmp.Or(c.HostConfig.RestartPolicy.Name, container.RestartPolicyDisabled)
	c.HostConfig.LogConfig.Type = cmp.Or(c.HostConfig.LogConfig.Type, "json-file")
}

// merge fills in what the request leaves to the image, as Docker does.
func merge(cfg *container.Config, image imagestore.Image) error {
	its := image.Config.Config
	cfg.User = cmp.Or(cfg.User, its.User)
	cfg.WorkingDir = cmp.Or(cfg.WorkingDir, its.WorkingDir)
	cfg.StopSignal = cmp.Or(cfg.StopSignal, its.StopSignal)
	if len(cfg.Entrypoint) == 0 {
		if len(cfg.Cmd) == 0 {
			cfg.Cmd = its.Cmd
		}
		if cfg.Entrypoint == nil {
			cfg.Entrypoint = its.Entrypoint
		}
	}
	if len(cfg.Entrypoint) == 1 && cfg.Entrypoint[0] == "" {
		cfg.Entrypoint = nil
	}
	if len(cfg.Entrypoint)+len(cfg.Cmd) == 0 {
		return errdefs.InvalidParameter(errors.New("no command specified"))
	}
	for _, v := range its.Env {
		key, _, _ := strings.Cut(v, "=")
		own := func(v string) bool { return v == key || strings.HasPrefix(v, key+"=") }
		if !slices.ContainsFunc(cfg.Env, own) {
			cfg.Env = append(cfg.Env, v)
		}
	}
	labels := map[string]string{}
	maps.Copy(labels, its.Labels)
	maps.Copy(labels, cfg.Labels)
	cfg.Labels = labels
	for v := range its.Volumes {
		if cfg.Volumes == nil {
			cfg.Volumes = map[string]struct{}{}
		}
		cfg.Volumes[v] = struct{}{}
	}
	mergeHealth(cfg, image)
	return nil
}

// mergeHealth completes the health check of the request with the image's.
func mergeHealth(cfg *container.Config, image imagestore.Image) {
	its := image.Config.Config.Healthcheck
	if its == nil {
		return
	}
	own := *cmp.Or(cfg.Healthcheck, &container.HealthConfig{})
	if len(own.Test) == 0 {
		own.Test = its.Test
	}
	own.Interval = cmp.Or(own.Interval, its.Interval)
	own.Timeout = cmp.Or(own.Timeout, its.Timeout)
	own.StartPeriod = cmp.Or(own.StartPeriod, its.StartPeriod)
	own.StartInterval = cmp.Or(own.StartInterval, its.StartInterval)
	own.Retries = cmp.Or(own.Retries, its.Retries)
	cfg.Healthcheck = &own
}

// sandboxDir returns the directory that a task's sandbox shares with the node.
func (c *ctr) sandboxDir() (string, error) {
	for _, m := range c.Mounts {
		if m.Destination == sandbox.MountPoint {
			return m.Source, nil
		}
	}
	return "", errdefs.InvalidParameter(errors.New("a sandbox needs a directory that it shares with the node"))
}

// CreateImageFromContainer implements Docker's container backend.
func (cr *creator) CreateImageFromContainer(context.Context, string, *backend.CreateImageConfig) (string, error) {
	return "", errdefs.NotImplemented(errors.New("the built-in container engine makes no images of containers: build " +
		"the image from a Dockerfile, with `meshswarm build`"))
}
