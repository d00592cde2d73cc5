package executor

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
)

// taskVolumes prepares the volumes of one task, before its container is created.
type taskVolumes struct {
	owner          identity
	engine         *engineClient
	containers     *containers
	content        *contentSource
	dirs           sandboxDirs
	helpers        *helperContainers
	directories    *directories.Record
	engineVolumes  *engineVolumes
	nodeVolumes    *nodeVolumes
	versions       *volumeVersions
	directoryMaker *directoryMaker
	imagePaths     *pathSummaries
	admit          func(context.Context, state.AssignedTask) error // Config.Admit
	awaitPaths     func(context.Context, state.AssignedTask) error // Config.AwaitPaths

	task  *state.AssignedTask
	image engineImage
	// formerImage is Task.FormerImage, if the engine has it.
	formerImage engineImage
	log         *slog.Logger
}

// withImage returns a copy of tv for a container of this image.
func (tv *taskVolumes) withImage(image engineImage) taskVolumes {
	with := *tv
	with.image = image
	return with
}

// prepareVolumes calls prepare for the images of the task.
func (c *controller) prepareVolumes(ctx context.Context, spec *swarm.ContainerSpec) (*swarm.ContainerSpec, error) {
	volumes := c.volumes.withImage(c.image)
	if name := c.task.Task.FormerImage; name != "" {
		former, err := c.images.lookup(ctx, imagecopy.Name(name))
		if err != nil {
			return nil, err
		}
		volumes.formerImage = former
	}

	return volumes.prepare(ctx, spec)
}

// prepare creates and fills the task's volumes. It returns a copy of the spec whose mounts use the engine's names for
// them.
func (tv *taskVolumes) prepare(ctx context.Context, spec *swarm.ContainerSpec) (*swarm.ContainerSpec, error) {
	with := *spec // the sandbox is being attached meanwhile
	if err := tv.clearDiscards(ctx); err != nil {
		return nil, err
	}
	if err := tv.admit(ctx, *tv.task); err != nil {
		return nil, err
	}
	if err := tv.noteDirectories(spec); err != nil {
		return nil, fmt.Errorf("record the directories of its bind mounts: %w", err)
	}
	if err := tv.mountVersions(ctx, &with); err != nil {
		return nil, err
	}
	if err := tv.keepUnnamed(ctx, &with); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := tv.createNamed(ctx, &with); err != nil {
		return nil, err
	}
	if err := tv.prepareProject(ctx, &with); err != nil {
		return nil, err
	}
	if tv.task.Task.Files {
		prepareForFiles(&with)
	}
	return &with, tv.bindSubpaths(ctx, &with)
}

// createNamed creates the task's named volumes, if they do not exist, with labels for their owner.
func (tv *taskVolumes) createNamed(ctx context.Context, spec *swarm.ContainerSpec) error {
	made := false
	for _, m := range spec.Mounts {
		if m.Type != mount.TypeVolume || m.Source == "" {
			continue
		}
		if err := tv.claimEmptyProject(ctx, m); err != nil {
			return err
		}
		o := volume.CreateOptions{Name: m.Source, Labels: map[string]string{}}
		if v := m.VolumeOptions; v != nil {
			maps.Copy(o.Labels, v.Labels)
			if v.DriverConfig != nil {
				o.Driver, o.DriverOpts = v.DriverConfig.Name, v.DriverConfig.Options
			}
		}
		o.Labels[state.LabelService] = tv.task.Task.ServiceName
		o.Labels[state.LabelSlot] = strconv.Itoa(tv.task.Task.Slot)
		tv.owner.labelVolume(o.Labels)
		// A volume that is being filled is marked as incomplete before it is created, and until it is complete. So
		// check both before and after creating it.
		if err := tv.engineVolumes.checkComplete(m.Source); err != nil {
			return err
		}
		if _, err := tv.engine.createVolume(ctx, o); err != nil {
			return wrap("create volume "+m.Source, err)
		}
		if err := tv.engineVolumes.checkComplete(m.Source); err != nil {
			return err
		}
		made = true
	}
	if made {
		tv.engineVolumes.changed()
	}
	return nil
}

// createIdle creates a container of the task's image that is never started.
func (tv *taskVolumes) createIdle(ctx context.Context, user string, m []mount.Mount) (container.CreateResponse, error) {
	labels := tv.owner.taskLabels(tv.task.Task.ID)
	return tv.engine.api.ContainerCreate(ctx,
		&container.Config{Image: tv.image.name, Entrypoint: []string{"/none"}, User: user, Labels: labels},
		&container.HostConfig{NetworkMode: "none", Mounts: m}, nil, nil, "")
}
