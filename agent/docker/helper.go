package docker

import (
	"context"
	"errors"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/sandbox"
)

// helperCaps let a helper read and write the files of all users, with all their metadata.
var helperCaps = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "MKNOD", "SETFCAP"}

// Helpers runs containers that work on volumes for the node, on an Executor's engine.
type Helpers struct{ *Executor }

// Engine returns the engine's description.
func (e Helpers) Engine(ctx context.Context) (Engine, error) { return e.engine(ctx) }

// Start runs this binary as "meshswarm COMMAND DIR" in a container without a network, which has the directory dir
// and the mounts. It returns the container's ID. The engine removes the container when it ends.
func (e Helpers) Start(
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
	id, err = e.createOwn(ctx, cfg, host)
	if err != nil {
		return "", wrap("create the container for "+command, err)
	}
	if err := e.api.ContainerStart(ctx, id, container.StartOptions{}); err != nil {
		return "", errors.Join(wrap("start the container for "+command, err), e.removeContainer(ctx, id))
	}
	return id, nil
}

// createOwn creates a container of the image with this binary, and returns its ID.
func (e *Executor) createOwn(ctx context.Context, cfg *container.Config, host *container.HostConfig) (string, error) {
	var made container.CreateResponse
	var err error
	for range 2 {
		if cfg.Image, err = e.ensureSandboxImage(ctx); err != nil {
			return "", err
		}
		if made, err = e.api.ContainerCreate(ctx, cfg, host, nil, nil, ""); !cerrdefs.IsNotFound(err) {
			break
		}
		e.image.lost()
	}
	return made.ID, err
}

// Stop removes a container of Start, and returns when it is gone.
func (e Helpers) Stop(ctx context.Context, id string) error {
	return e.removeContainer(ctx, id)
}

// CreateIncomplete creates a volume of this node that Config.Incomplete names, and returns the engine's volume of this
// name, which may be an older one. It adds to labels.
func (e Helpers) CreateIncomplete(ctx context.Context, name string, labels map[string]string) (volume.Volume, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	e.labelVolume(labels)
	v, err := e.api.VolumeCreate(ctx, volume.CreateOptions{Name: name, Labels: labels})
	return v, wrap("create volume "+name, err)
}
