package docker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
)

// LabelForkOf marks a volume with what a former holder had when it was replaced. Its value is the name of the original.
// Only a user removes such a volume, by its name.
const LabelForkOf = "meshswarm.fork-of"

// VolumeIdle returns an error that names a container with a volume, if one runs or is paused.
func (e *Executor) VolumeIdle(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := e.api.ContainerList(ctx, container.ListOptions{})
	for _, c := range list {
		if slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Name == name }) {
			return fmt.Errorf("volume %s is in use by %s", name, strings.TrimPrefix(strings.Join(c.Names, ", "), "/"))
		}
	}
	return wrap("list containers", err)
}
