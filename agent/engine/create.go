package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/pkg/stringid"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/agent/engine/images"
	"github.com/meshswarm/meshswarm/agent/sandbox"
)

// validName matches the names of containers and volumes.
var validName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

// isSandbox reports whether an image is this program's own, for the sandboxes of tasks. It needs no store.
func (e *Engine) isSandbox(name string) bool {
	return e.cfg.SandboxRepository != "" && strings.HasPrefix(name, e.cfg.SandboxRepository+":")
}

// ContainerCreate implements Docker's container backend.
func (e *Engine) ContainerCreate(
	ctx context.Context, req backend.ContainerCreateConfig,
) (out container.CreateResponse, err error) {
	cfg, host := req.Config, req.HostConfig
	host = cmp.Or(host, &container.HostConfig{})
	if err := e.check(cfg, host); err != nil {
		return out, err
	}
	c := &ctr{
		record:  record{ID: newID(), Created: time.Now().UTC(), Config: cfg, HostConfig: host},
		changed: make(chan struct{}),
	}
	c.dir = e.path("c", c.ID[:12])
	var image images.Image
	if e.isSandbox(cfg.Image) {
		c.Direct, c.Image = true, cfg.Image
	} else {
		if image, err = e.images.Get(cfg.Image); err != nil {
			return out, err
		}
		c.Image = image.ID.String()
		if err := merge(cfg, image); err != nil {
			return out, err
		}
	}
	e.setDefaults(c)
	if err := e.checkRuntime(c); err != nil {
		return out, err
	}
	warnings := append(logWarnings(host.LogConfig), e.lowerUlimits(c)...)
	if err := os.Mkdir(c.dir, 0o700); err != nil {
		return out, err
	}
	if c.imageInUse, err = e.useImage(c); err != nil {
		return out, errors.Join(err, os.RemoveAll(c.dir))
	}
	defer func() {
		if err != nil {
			c.imageInUse()
			err = errors.Join(err, e.removeAnonymous(ctx, c), os.RemoveAll(c.dir))
		}
	}()
	if err := e.makeMounts(ctx, c, image); err != nil {
		return out, err
	}
	if err := e.add(c, req.Name); err != nil {
		return out, err
	}
	e.emit(c, events.ActionCreate, nil)
	return container.CreateResponse{ID: c.ID, Warnings: warnings}, nil
}

// setDefaults fills in what users see of a container whose request leaves it out, as Docker does.
func (e *Engine) setDefaults(c *ctr) {
	if c.Config.NetworkDisabled {
		c.HostConfig.NetworkMode = "none"
	}
	if c.Config.Hostname == "" && !c.HostConfig.NetworkMode.IsContainer() {
		c.Config.Hostname = e.hostname(c)
	}
	c.HostConfig.RestartPolicy.Name = cmp.Or(c.HostConfig.RestartPolicy.Name, container.RestartPolicyDisabled)
	c.HostConfig.LogConfig.Type = cmp.Or(c.HostConfig.LogConfig.Type, "json-file")
}

// useImage marks the container's image as in use, until the returned function is called.
func (e *Engine) useImage(c *ctr) (release func(), err error) {
	if c.Direct {
		return func() {}, nil
	}
	return e.images.Use(digest.Digest(c.Image), c.ID)
}

// add gives the container its name, and stores it.
func (e *Engine) add(c *ctr, name string) error {
	name = strings.TrimPrefix(name, "/")
	e.mu.Lock()
	defer e.mu.Unlock()
	if name == "" {
		name = "c-" + stringid.TruncateID(c.ID)
	}
	if !validName.MatchString(name) {
		//lint:ignore ST1005 Docker's text
		return errdefs.InvalidParameter(fmt.Errorf(
			"Invalid container name (%s), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed", name))
	}
	for _, other := range e.containers {
		if other.Name == name {
			//lint:ignore ST1005 Docker's text
			return errdefs.Conflict(fmt.Errorf("Conflict. The container name %q is already in use by container "+
				"%q. You have to remove (or rename) that container to be able to reuse that name.", "/"+name, other.ID))
		}
	}
	c.Name, c.guesses = name, e.guessesLocked(c)
	if err := c.save(); err != nil {
		return err
	}
	e.containers[c.ID] = c
	return nil
}

// merge fills in what the request leaves to the image, as Docker does.
func merge(cfg *container.Config, image images.Image) error {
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
func mergeHealth(cfg *container.Config, image images.Image) {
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

// sandboxDir returns the folder that a task's sandbox shares with the node.
func (c *ctr) sandboxDir() (string, error) {
	for _, m := range c.Mounts {
		if m.Destination == sandbox.MountPoint {
			return m.Source, nil
		}
	}
	return "", errdefs.InvalidParameter(errors.New("a sandbox needs a folder that it shares with the node"))
}
