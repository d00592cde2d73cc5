package engine

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/docker/docker/errdefs"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/meshswarm/meshswarm/agent/engine/archive"
)

// resolveMounts follows the image's symbolic links in the paths of mounts, within the image: gVisor makes no folder
// where a link leads to nothing.
func resolveMounts(root fs.FS, mounts []specs.Mount) (err error) {
	for i, m := range mounts {
		if mounts[i].Destination, err = archive.FollowLinks(root, m.Destination); err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("mount %s: %w", m.Destination, err))
		}
	}
	return nil
}

// missingMountPoint returns a path that the image does not have. gVisor makes it in memory, which it cannot if the root
// file system is read-only.
func missingMountPoint(root fs.FS, mounts []specs.Mount) (string, error) {
	for _, m := range mounts {
		inOther := slices.ContainsFunc(mounts, func(o specs.Mount) bool {
			return o.Type != "bind" && strings.HasPrefix(m.Destination, o.Destination+"/")
		})
		if _, err := fs.Stat(root, strings.TrimPrefix(m.Destination, "/")); err != nil && !inOther {
			return m.Destination, nil
		}
	}
	return "", nil
}
