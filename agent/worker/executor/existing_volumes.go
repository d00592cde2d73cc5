package executor

import (
	"context"
	"errors"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state/reason"
)

// An engine creates the volumes that a new container mounts and that do not exist, and cannot be told not to. A helper
// only works on existing volumes, but one may be removed at any moment until the helper's container holds it.

// createOnExisting creates a helper's container, and fails without leaving a volume behind if one of them is gone.
func (h *helperContainers) createOnExisting(
	ctx context.Context, cfg *container.Config, host *container.HostConfig,
) (container.CreateResponse, error) {
	before, err := h.mountedVolumes(ctx, host.Mounts)
	if err != nil {
		return container.CreateResponse{}, err
	}

	made, err := h.api.ContainerCreate(ctx, cfg, host, nil, nil, "")
	if err != nil {
		return made, err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	after, err := h.mountedVolumes(ctx, host.Mounts)

	var strays []string
	for i, v := range after {
		isAnother := v.CreatedAt != before[i].CreatedAt || len(before[i].Labels) > 0
		if len(v.Labels) == 0 && isAnother {
			strays = append(strays, v.Name)
			err = errRemoved(v.Name)
		}
	}
	if err == nil {
		return made, nil
	}

	err = errors.Join(err, h.containers.remove(ctx, made.ID))
	for _, name := range strays {
		err = errors.Join(err, wrap("remove volume "+name, h.api.VolumeRemove(ctx, name, false)))
	}
	return container.CreateResponse{}, err
}

// mountedVolumes inspects the named volumes of some mounts.
func (h *helperContainers) mountedVolumes(ctx context.Context, mounts []mount.Mount) (all []volume.Volume, _ error) {
	for _, m := range mounts {
		if m.Type != mount.TypeVolume || m.Source == "" {
			continue
		}

		v, exists, err := inspectVolume(ctx, h.api, m.Source)
		if err != nil {
			return nil, err
		}
		if !exists {
			return nil, errRemoved(m.Source)
		}
		all = append(all, v)
	}
	return all, nil
}

func errRemoved(name string) error { return reason.Errorf("volume %s was removed meanwhile", name) }

// inspectVolume returns the engine's volume with exactly this name. Podman also accepts a prefix.
func inspectVolume(ctx context.Context, api *client.Client, name string) (_ volume.Volume, exists bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	v, err := api.VolumeInspect(ctx, name)
	if cerrdefs.IsNotFound(err) {
		return v, false, nil
	}
	return v, err == nil && v.Name == name, wrap("inspect volume "+name, err)
}

// HasVolume reports whether the engine has a complete volume that the swarm knows by a name.
func (e *Executor) HasVolume(ctx context.Context, name string) (bool, error) {
	inEngine, err := e.versions.engineName(ctx, name)
	if err != nil {
		return false, err
	}

	_, exists, err := inspectVolume(ctx, e.engine.api, inEngine)
	return exists && e.engineVolumes.checkComplete(name) == nil, err
}

// IsRandomName reports whether a volume has a name that engines give to anonymous ones.
func IsRandomName(volume string) bool { return randomName.MatchString(volume) }

// SwarmName returns the name by which the swarm knows one of the engine's volumes.
func (e *Executor) SwarmName(ctx context.Context, inEngine string) (string, error) {
	if may, err := e.versions.mayBeVersion(inEngine); !may {
		return inEngine, err
	}

	inv, err := e.versions.inventory(ctx)
	if err != nil {
		return "", err
	}
	if c := inv.versions[inEngine]; c != nil {
		return inv.publicName(c), nil
	}
	return inEngine, nil
}
