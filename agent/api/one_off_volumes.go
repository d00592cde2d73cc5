package api

import (
	"path"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/state"
)

// PartlyCovers reports whether one of the command's volumes lies inside or above a writable mount of its service, and
// none replaces that mount. The command then gets the mount read-only: its user may believe that the volume has taken
// the mount's place, and start a second server on the service's files.
func (s OneOffSpec) PartlyCovers(m mount.Mount) (overlaps bool) {
	if m.ReadOnly || m.Source == "" {
		return false
	}

	at := path.Clean(m.Target)
	for _, volume := range s.Volumes {
		target := path.Clean(volume.Target)
		if target == at {
			return false
		}
		overlaps = overlaps || state.Overlap(target, at)
	}
	return overlaps
}
