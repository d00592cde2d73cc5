package engine

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/engine/archive"
	"github.com/meshswarm/meshswarm/agent/engine/shim"
	"github.com/meshswarm/meshswarm/agent/userns"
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
		all, err := e.Containers(ctx, &container.ListOptions{All: true, Size: true})
		if err != nil {
			return nil, err
		}
		//lint:ignore SA1019 the backend of this version needs it
		u.Containers = &container.DiskUsage{Items: all}
	}
	return u, nil
}

// sizeOf returns the bytes of the files in a folder. They may be closed to the account, as those of a database are.
func sizeOf(dir string) int64 {
	size, whole := archive.SizeOf(dir)
	var out bytes.Buffer
	if !whole && runArchive(userns.Available(), archive.Request{Do: archive.Size, Root: dir}, nil, &out) == nil {
		_ = json.Unmarshal(out.Bytes(), &size)
	}
	return size
}

// writtenBytes returns the size of what the container with an ID has written, as far as that stays on the disk.
func (e *Engine) writtenBytes(id string) int64 { return sizeOf(shim.Changes(e.path("c", id[:12]))) }
