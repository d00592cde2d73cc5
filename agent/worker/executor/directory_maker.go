package executor

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
)

// directoryMaker creates the directories in a project's volumes; see project_volumes.go.
type directoryMaker struct {
	api        *client.Client
	containers *containers

	mu sync.Mutex // held during create, because tasks share these volumes
}

// create creates the directories that a container lacks in its volumes, for a user.
func (dm *directoryMaker) create(ctx context.Context, id string, dirs []string, uid, gid int, info Engine) error {
	dm.mu.Lock()
	defer dm.mu.Unlock()
	var missing []string
	for _, dir := range dirs {
		for ; dir != "/"; dir = path.Dir(dir) {
			untouched, err := dm.isUntouched(ctx, id, dir)
			if err != nil {
				return err
			}
			if !untouched {
				break
			}
			missing = append(missing, dir)
		}
	}
	slices.Sort(missing)
	missing = slices.Compact(missing)
	if !info.Podman {
		return dm.extract(ctx, id, "/", missing, uid, gid)
	}
	for _, dir := range missing { // Podman only writes to a volume if the archive is extracted in it
		at := path.Dir(dir)
		if at == "/" {
			at = dir
		}
		if err := dm.extract(ctx, id, at, []string{dir}, uid, gid); err != nil {
			return err
		}
	}
	return nil
}

// extract creates directories that every user can write to, with an archive that is extracted at or above them.
func (dm *directoryMaker) extract(ctx context.Context, id, at string, dirs []string, uid, gid int) error {
	if len(dirs) == 0 {
		return nil
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, dir := range dirs {
		name := path.Join(".", strings.TrimPrefix(dir, at))
		h := &tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o777, Uid: uid, Gid: gid, ModTime: time.Now()}
		if err := w.WriteHeader(h); err != nil {
			return fmt.Errorf("pack %s: %w", dir, err)
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	err := dm.api.CopyToContainer(ctx, id, at, &archive, container.CopyToContainerOptions{})
	return wrap("create the directories of its volumes", err)
}

// isUntouched reports whether a directory still has to be created: it is missing, or it is the root of a volume that is
// still empty and has the engine's default mode.
func (dm *directoryMaker) isUntouched(ctx context.Context, id, dir string) (bool, error) {
	info, err := dm.api.ContainerStatPath(ctx, id, dir)
	if cerrdefs.IsNotFound(err) {
		return true, nil
	}
	if err != nil || path.Dir(dir) != "/" || info.Mode.Perm() != 0o755 {
		return false, wrap("look at the directories of its volumes", err)
	}
	filled, err := dm.containers.hasFiles(ctx, id, dir)
	return !filled, err
}
