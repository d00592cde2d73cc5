package seed

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
)

// On an engine without subpaths, a single file of a volume is bind-mounted, and the engine does not know that the
// container uses the volume. So the container also mounts the volume itself, read-only, at a path that says whether the
// file is writable.
const (
	readMarker  = "/.meshswarm/read/"
	writeMarker = "/.meshswarm/write/"
)

// MarkerPath returns the path of that additional mount, for the mount m of a single file.
func MarkerPath(m mount.Mount) string {
	name := fmt.Sprintf("%.4x", sha256.Sum256([]byte(m.Target)))
	if m.ReadOnly {
		return readMarker + name
	}
	return writeMarker + name
}

// Writes reports whether a container can write to the volume of one of its mounts.
func Writes(m container.MountPoint) bool {
	return m.RW || strings.HasPrefix(m.Destination, writeMarker)
}
