package executor

import (
	"context"
	"errors"
	"io"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// helperCaps let a helper read and write the files of all users, with all their metadata.
var helperCaps = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "MKNOD", "SETFCAP"}

// volumeMount is the path at which helper containers mount a volume.
const volumeMount = "/volume"

// helperContainers runs containers of the node's own binary. They do the work on files for which the engine has the
// permissions, and the node's account does not.
type helperContainers struct {
	api          *client.Client
	owner        identity
	containers   *containers
	sandboxImage *sandboxImage
}

// start implements Helpers.Start.
func (h *helperContainers) start(
	ctx context.Context, command, dir string, mounts []mount.Mount, labels map[string]string,
) (id string, err error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout+2*time.Minute)
	defer cancel()
	cfg := &container.Config{
		Entrypoint: []string{"/meshswarm", command, sandbox.MountPoint}, User: "0:0", Labels: labels,
		NetworkDisabled: true,
	}
	host := &container.HostConfig{
		NetworkMode: "none", ReadonlyRootfs: true, Init: new(false), AutoRemove: true,
		CapDrop: []string{"ALL"}, CapAdd: helperCaps, SecurityOpt: []string{"no-new-privileges", "label=disable"},
		LogConfig: container.LogConfig{Type: "json-file"},
		Mounts:    append([]mount.Mount{{Type: mount.TypeBind, Source: dir, Target: sandbox.MountPoint}}, mounts...),
	}
	id, err = h.create(ctx, cfg, host)
	if err != nil {
		return "", wrap("create the container for "+command, err)
	}
	if err := h.api.ContainerStart(ctx, id, container.StartOptions{}); err != nil {
		return "", errors.Join(wrap("start the container for "+command, err), h.containers.remove(ctx, id))
	}
	return id, nil
}

// create creates a container of the image with this binary, and returns its ID.
func (h *helperContainers) create(
	ctx context.Context, cfg *container.Config, host *container.HostConfig,
) (string, error) {
	var made container.CreateResponse
	var err error
	for range 2 {
		if cfg.Image, err = h.sandboxImage.ensure(ctx); err != nil {
			return "", err
		}
		if made, err = h.createOnExisting(ctx, cfg, host); !cerrdefs.IsNotFound(err) {
			break
		}
		h.sandboxImage.lost()
	}
	return made.ID, err
}

// withVolume calls do with a container that has a volume at volumeMount, and is never started.
func (h *helperContainers) withVolume(ctx context.Context, name string, do func(id string) error) error {
	labels := h.owner.taskLabels(state.NewID()) // after a crash, it is removed like the container of an unknown task
	id, err := h.create(ctx,
		&container.Config{Entrypoint: []string{"/none"}, User: "0:0", Labels: labels},
		&container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{ownMount(name)}})
	if err != nil {
		return wrap("create a container for volume "+name, err)
	}
	defer h.containers.discard(ctx, id)
	return do(id)
}

// readVolume calls read with a tar archive of a volume.
func (h *helperContainers) readVolume(ctx context.Context, name string, read func(io.Reader) error) error {
	return h.withVolume(ctx, name, func(id string) error {
		archive, _, err := h.api.CopyFromContainer(ctx, id, volumeMount+"/.")
		if err != nil {
			return wrap("read volume "+name, err)
		}
		defer archive.Close()
		return read(archive)
	})
}

// engineHas reports whether a path exists, by asking an engine that has more rights than the node. It tries to create a
// container with a bind mount of the path, which the engine refuses if the source is missing.
func (h *helperContainers) engineHas(ctx context.Context, path string) (bool, error) {
	name, err := h.sandboxImage.ensure(ctx)
	if err != nil {
		return false, err
	}
	made, err := h.api.ContainerCreate(ctx,
		&container.Config{Image: name, Entrypoint: []string{"/none"}, Labels: h.owner.labels()},
		&container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{
			{Type: mount.TypeBind, Source: path, Target: "/path", ReadOnly: true},
		}}, nil, nil, "")
	switch {
	case err == nil:
		return true, h.containers.remove(context.WithoutCancel(ctx), made.ID)
	case isMissingSource(err):
		return false, nil
	}
	return false, wrapMessage(reason.Sprintf("look for %s", reason.Private(path)), err)
}

func ownMount(volume string) mount.Mount {
	return mount.Mount{
		Type: mount.TypeVolume, Source: volume, Target: volumeMount, VolumeOptions: &mount.VolumeOptions{NoCopy: true},
	}
}
