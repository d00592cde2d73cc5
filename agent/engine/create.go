package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/pkg/stringid"
	"github.com/docker/docker/volume/mounts"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/agent/engine/images"
	"github.com/meshswarm/meshswarm/agent/sandbox"
)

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
	if host == nil {
		host = &container.HostConfig{}
	}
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
	return container.CreateResponse{ID: c.ID, Warnings: e.warnings(c)}, nil
}

// setDefaults fills in what users see of a container whose request leaves it out, as Docker does.
func (e *Engine) setDefaults(c *ctr) {
	if c.Config.Hostname == "" && !c.HostConfig.NetworkMode.IsContainer() {
		c.Config.Hostname = e.hostname(c)
	}
	if c.HostConfig.RestartPolicy.Name == "" {
		c.HostConfig.RestartPolicy.Name = container.RestartPolicyDisabled
	}
	if c.HostConfig.LogConfig.Type == "" {
		c.HostConfig.LogConfig.Type = "json-file"
	}
}

// warnings are what users should know about a new container.
func (e *Engine) warnings(c *ctr) []string {
	out := []string{}
	if c.Direct || e.native != nil || !c.HostConfig.ReadonlyRootfs {
		return out
	}
	files, done, err := e.imageFiles(c.Image)
	if err != nil {
		return out // the start reports it
	}
	defer done()
	if missing, err := missingMountPoint(files, ociMounts(c)); err == nil && missing != "" {
		out = append(out, fmt.Sprintf("The root file system is not read-only, because the image has no %s to mount "+
			"something on. Changes are in memory, and end with the container.", missing))
	}
	return out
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
	c.Name = name
	if err := c.save(); err != nil {
		return err
	}
	e.containers[c.ID] = c
	return nil
}

// merge fills in what the request leaves to the image, as Docker does.
func merge(cfg *container.Config, image images.Image) error {
	its := image.Config.Config
	if cfg.User == "" {
		cfg.User = its.User
	}
	if cfg.WorkingDir == "" {
		cfg.WorkingDir = its.WorkingDir
	}
	if cfg.StopSignal == "" {
		cfg.StopSignal = its.StopSignal
	}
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
	labels := maps.Clone(its.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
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
	own := cfg.Healthcheck
	if own == nil {
		own = &container.HealthConfig{}
	} else {
		own = new(*own)
	}
	if len(own.Test) == 0 {
		own.Test = its.Test
	}
	for _, f := range []struct{ own, its *time.Duration }{
		{&own.Interval, &its.Interval}, {&own.Timeout, &its.Timeout},
		{&own.StartPeriod, &its.StartPeriod}, {&own.StartInterval, &its.StartInterval},
	} {
		if *f.own == 0 {
			*f.own = *f.its
		}
	}
	if own.Retries == 0 {
		own.Retries = its.Retries
	}
	cfg.Healthcheck = own
}

// makeMounts finds out what is mounted where, and makes volumes and folders that do not exist yet.
func (e *Engine) makeMounts(ctx context.Context, c *ctr, image images.Image) error {
	all := slices.Clone(c.HostConfig.Mounts)
	parser := mounts.NewLinuxParser()
	for _, b := range c.HostConfig.Binds {
		m, err := parser.ParseMountRaw(b, "local")
		if err != nil {
			return errdefs.InvalidParameter(err)
		}
		spec := m.Spec
		if spec.Type == mount.TypeBind {
			spec.BindOptions = &mount.BindOptions{CreateMountpoint: true}
		}
		all = append(all, spec)
	}
	for target := range c.Config.Volumes {
		if !slices.ContainsFunc(all, func(m mount.Mount) bool { return path.Clean(m.Target) == path.Clean(target) }) {
			all = append(all, mount.Mount{Type: mount.TypeVolume, Target: target})
		}
	}
	for _, m := range all {
		if !path.IsAbs(m.Target) || path.Clean(m.Target) == "/" {
			return errdefs.InvalidParameter(fmt.Errorf(
				"invalid mount path %q: it must be absolute, and not /", m.Target))
		}
		if target := path.Clean(m.Target); target == "/proc" || strings.HasPrefix(target, "/proc/") {
			return errdefs.InvalidParameter(fmt.Errorf("%q cannot be mounted because it is inside /proc", target))
		}
		p := container.MountPoint{
			Type: m.Type, Source: m.Source, Destination: path.Clean(m.Target), RW: !m.ReadOnly,
			Propagation: "rprivate",
		}
		var err error
		switch m.Type {
		case mount.TypeBind:
			err = checkBind(m)
		case mount.TypeVolume:
			err = e.mountVolume(ctx, c, m, &p, image)
		case mount.TypeTmpfs:
			p.Source = ""
		default:
			err = errdefs.NotImplemented(fmt.Errorf("the built-in container engine has no mounts of type %q", m.Type))
		}
		if err == nil || p.Name != "" { // a volume that was made is also removed with the container
			c.Mounts = append(c.Mounts, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkBind makes sure that the source of a bind mount exists.
func checkBind(m mount.Mount) error {
	_, err := os.Stat(m.Source)
	if err == nil {
		return nil
	}
	if m.BindOptions != nil && m.BindOptions.CreateMountpoint {
		if err := os.MkdirAll(m.Source, 0o755); err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("make the folder of a bind mount: %w", err))
		}
		return nil
	}
	return errdefs.InvalidParameter(fmt.Errorf(
		"invalid mount config for type \"bind\": bind source path does not exist: %s", m.Source))
}

// mountVolume makes the volume of a mount, if there is none, and fills a new one from the image.
func (e *Engine) mountVolume(
	ctx context.Context, c *ctr, m mount.Mount, p *container.MountPoint, image images.Image,
) error {
	o := m.VolumeOptions
	if o == nil {
		o = &mount.VolumeOptions{}
	}
	driver := &mount.Driver{}
	if o.DriverConfig != nil {
		driver = o.DriverConfig
	}
	name := m.Source
	if name == "" {
		name = newID()
	}
	v, err := e.volumes.use(ctx, name, driver.Name, driver.Options, o.Labels, c.ID, m.Source == "")
	if err != nil {
		return err
	}
	p.Name, p.Driver = name, "local"
	p.Source = v.dir
	if o.Subpath != "" {
		root, err := os.OpenRoot(v.dir)
		if err != nil {
			return err
		}
		defer root.Close()
		if _, err := root.Stat(o.Subpath); err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("subpath %s of volume %s: %w", o.Subpath, name, err))
		}
		p.Source = filepath.Join(v.dir, o.Subpath)
		return nil
	}
	if o.NoCopy || c.Direct {
		return nil
	}
	return e.volumes.fill(v, func(to string) error { return e.copyOut(image, p.Destination, to) })
}

// removeAnonymous removes the volumes that only this container has had, and that no user has named.
func (e *Engine) removeAnonymous(ctx context.Context, c *ctr) error {
	var errs []error
	for _, m := range c.Mounts {
		if m.Type == mount.TypeVolume {
			errs = append(errs, e.volumes.release(ctx, m.Name, c.ID, true))
		}
	}
	return errors.Join(errs...)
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
