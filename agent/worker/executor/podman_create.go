package executor

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/state"
)

// Podman's API accepts some settings of a container, and then drops or changes them. This file gives them a form that
// it keeps.

// createAdapted calls create, which creates a container from cfg and host. It first adapts those to the image,
// and to Podman.
func (c *controller) createAdapted(
	ctx context.Context, cfg *container.Config, host *container.HostConfig, info Engine,
	create func() (container.CreateResponse, error),
) (made container.CreateResponse, err error) {
	image, err := c.engine.imageConfig(ctx, c.image.name)
	if err != nil {
		return made, wrap("read the image's settings", err)
	}

	blankOwnLabels(cfg.Labels, image.Labels)
	if !info.Podman {
		return create()
	}

	if err := setPodmanCheck(cfg, image.Healthcheck); err != nil {
		return made, err
	}
	if err := c.engine.keepVolumeOptions(ctx, host); err != nil {
		return made, err
	}
	if !versions.LessThan(info.ServerVersion, "4.3") { // older ones may refuse the option
		keepNoCopy(host)
	}
	if versions.LessThan(info.ServerVersion, "5") && hasRunInMemory(host) {
		if err := c.mountContainerMark(host, info); err != nil {
			return made, err
		}
	}
	if !maySplit(cfg.Healthcheck) {
		return create()
	}
	if !c.engine.splitsChecks.Load() { // only a container shows that
		if made, err = create(); err != nil {
			return made, err
		}
		found, err := c.containers.inspect(ctx, made.ID)
		if err == nil && found.Config.Healthcheck != nil &&
			slices.Equal(found.Config.Healthcheck.Test, cfg.Healthcheck.Test) {
			return made, nil
		}
		if err := errors.Join(err, c.containers.remove(ctx, made.ID)); err != nil {
			return container.CreateResponse{}, err
		}
		c.engine.splitsChecks.Store(true)
	}
	cfg.Healthcheck = asJSON(*cfg.Healthcheck)
	return create()
}

// hasRunInMemory reports whether a container gets a tmpfs at /run, which Podman adds to a read-only root.
func hasRunInMemory(h *container.HostConfig) bool {
	for _, m := range h.Mounts {
		if path.Clean(m.Target) == "/run" {
			return m.Type == mount.TypeTmpfs
		}
	}

	_, isTmpfs := h.Tmpfs["/run"]
	isBind := slices.ContainsFunc(h.Binds, func(bind string) bool { return strings.Contains(bind, ":/run:") })
	return isTmpfs || (h.ReadonlyRootfs && !isBind)
}

// mountContainerMark mounts the file by which programs know that they run in a container. Podman 4 leaves it out if
// /run is a tmpfs.
func (c *controller) mountContainerMark(h *container.HostConfig, info Engine) error {
	dir := c.sandbox.dirs.of(c.id) // a task in a network of the engine may have none yet
	mark := mount.Mount{
		Type: mount.TypeBind, Source: path.Join(dir, "containerenv"), Target: "/run/.containerenv", ReadOnly: true,
	}
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(mark.Source, nil, 0o644)); err != nil {
		return err
	}

	mountEtcFiles(h, []mount.Mount{mark}, info.Info)
	return nil
}

// keepNoCopy converts the mounts of volumes with NoCopy to their older form (HostConfig.Binds). Podman ignores the
// option in a mount, and would fill an empty volume with the image's files.
func keepNoCopy(h *container.HostConfig) {
	var kept []mount.Mount
	for _, m := range h.Mounts {
		noCopy := m.Type == mount.TypeVolume && m.VolumeOptions != nil && m.VolumeOptions.NoCopy
		if !noCopy || m.Source == "" || strings.Contains(m.Target, ":") {
			kept = append(kept, m)
			continue
		}
		h.Binds = append(h.Binds, volumeBind(m))
	}
	h.Mounts = kept
}

// prepareMountPoints does on Podman what prepareProject does on other engines. When a container starts, Podman gives
// an empty volume the owner and the mode of the directory that it covers. So this sets them on that directory.
func (c *controller) prepareMountPoints(ctx context.Context, found *container.InspectResponse) error {
	if info, err := c.engine.info(ctx); err != nil || !info.Podman {
		return err
	}
	spec, err := c.expand(ctx)
	if err != nil {
		return err
	}
	for _, m := range spec.Mounts {
		if state.ProjectPath(m) == "" || state.IsSeeded(m) {
			continue
		}
		target := path.Clean(m.Target)
		isFilled := func(p container.MountPoint) bool {
			if path.Clean(p.Destination) != target {
				return false
			}
			filled, _ := hasEntries(p.Source)
			return filled
		}
		if slices.ContainsFunc(found.Mounts, isFilled) && !needsMountPoints(m, spec.Mounts) {
			continue
		}
		if err := c.openMountPoint(ctx, found, target); err != nil {
			return wrap("prepare the directory of its volume", err)
		}
	}
	return nil
}

// openMountPoint makes a directory in a container's own file system writable for all users. Podman gives it to the
// container's user, and does not look at mounts when it extracts an archive at the root.
func (c *controller) openMountPoint(ctx context.Context, found *container.InspectResponse, dir string) error {
	create := func(dir string) error {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		h := &tar.Header{Typeflag: tar.TypeDir, Name: dir[1:], Mode: 0o777, ModTime: time.Now()}
		if err := cmp.Or(w.WriteHeader(h), w.Close()); err != nil {
			return err
		}
		return c.engine.api.CopyToContainer(ctx, found.ID, "/", &archive,
			container.CopyToContainerOptions{CopyUIDGID: true})
	}
	refused := create(dir)
	if refused == nil {
		return nil
	}
	// The image may have a link there, which only a container without the mount shows.
	volumes := c.volumesOf(found)
	idle, err := volumes.createIdle(ctx, "0:0", nil)
	if err != nil {
		return errors.Join(refused, err)
	}
	defer c.containers.discard(ctx, idle.ID)
	info, err := c.engine.api.ContainerStatPath(ctx, idle.ID, dir)
	if err != nil || !path.IsAbs(info.LinkTarget) || info.LinkTarget == dir {
		return refused
	}
	return create(info.LinkTarget)
}
