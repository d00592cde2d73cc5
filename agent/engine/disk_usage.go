package engine

import (
	"context"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"
)

// SystemDiskUsage implements Docker's system backend.
func (e *Engine) SystemDiskUsage(ctx context.Context, o backend.DiskUsageOptions) (*backend.DiskUsage, error) {
	u := &backend.DiskUsage{}
	if o.Volumes {
		//lint:ignore SA1019 the backend of this version needs it
		u.Volumes = &volume.DiskUsage{Items: e.volumes.usage()}
		for _, v := range u.Volumes.Items {
			u.Volumes.TotalSize += v.UsageData.Size
		}
	}
	if o.Images {
		//lint:ignore SA1019 the backend of this version needs it
		u.Images = &image.DiskUsage{Items: e.imageSummaries(image.ListOptions{All: true})}
		_, u.Images.TotalSize = e.images.Usage()
	}
	if o.Containers {
		all, err := e.Containers(ctx, &container.ListOptions{All: true})
		if err != nil {
			return nil, err
		}
		//lint:ignore SA1019 the backend of this version needs it
		u.Containers = &container.DiskUsage{Items: all}
	}
	return u, nil
}
