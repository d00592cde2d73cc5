package apiserver

import (
	"context"
	"fmt"
	"net/http"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// copyTarget returns the container into which a request copies files; "" for all other requests.
func copyTarget(method, path string) string {
	segs := segments(path)
	if method != http.MethodPut || len(segs) != 3 {
		return ""
	}
	if segs[0] != "containers" || segs[2] != "archive" {
		return ""
	}
	return segs[1]
}

// syncCopy flushes the files that were copied into a container's volumes and bind mounts to disk. No engine does so
// before it answers, so a power failure would leave them empty. All writable mounts are synced, because symbolic links
// can redirect a copy into any of them.
func (e *engine) syncCopy(ctx context.Context, version, id string) error {
	var found struct{ Mounts []container.MountPoint }
	err := e.container(ctx, version, id, &found)
	if err == nil {
		var written []string
		for _, m := range found.Mounts {
			if m.RW && m.Source != "" {
				written = append(written, m.Source)
			}
		}
		err = durable.SyncFileSystems(written...)
	}
	if err != nil {
		return fmt.Errorf("the files were copied, but may not be on the disk: %w", err)
	}
	return nil
}
