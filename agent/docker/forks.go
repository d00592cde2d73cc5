package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/volume"
)

// LabelForkOf marks a volume with what a former holder had when it was replaced. Its value is the name of the original.
// Only a user removes such a volume, by its name.
const LabelForkOf = "meshswarm.fork-of"

// RenameOption is the option of a new volume with which the built-in engine makes it of another one.
const RenameOption = "meshswarm.rename-from"

// RenameVolume gives a volume another name and other labels, after removing the containers of ended tasks that have it.
// Only the built-in engine can do that; with others the error is errors.ErrUnsupported.
func (e *Executor) RenameVolume(ctx context.Context, from, to string, labels map[string]string) error {
	if info, err := e.engine(ctx); err != nil || !info.Builtin() {
		return cmp.Or(err, errors.ErrUnsupported)
	}
	if err := e.freeVolume(ctx, from, true); err != nil {
		return err
	}
	inEngine, err := e.engineName(ctx, from)
	if err != nil {
		return err
	}
	_, err = e.CreateVolume(ctx,
		volume.CreateOptions{Name: to, Labels: labels, DriverOpts: map[string]string{RenameOption: inEngine}})
	return err
}

// VolumesDir returns a directory on the file system where the engine keeps volumes; "" while that is unknown.
func (e *Executor) VolumesDir() string {
	info := e.cachedInfo()
	if info == nil || info.DockerRootDir == "" {
		return ""
	}
	if dir := filepath.Join(info.DockerRootDir, "volumes"); visible(dir) {
		return dir
	}
	return info.DockerRootDir
}

// VolumeIdle returns an error that names a container with a volume, if one runs or is paused.
func (e *Executor) VolumeIdle(ctx context.Context, name string) error {
	inEngine, err := e.engineName(ctx, name)
	if err != nil {
		return err
	}
	user, err := e.runningUser(ctx, inEngine)
	if user != "" {
		return fmt.Errorf("volume %s is in use by %s", name, user)
	}
	return err
}

// runningUser returns the name of a container that runs or is paused with one of the engine's volumes, or "".
func (e *Executor) runningUser(ctx context.Context, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := e.api.ContainerList(ctx, container.ListOptions{})
	for _, c := range list {
		if slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Name == name }) {
			return cmp.Or(strings.TrimPrefix(strings.Join(c.Names, ", "), "/"), c.ID), nil
		}
	}
	return "", wrap("list containers", err)
}
