package engine

import (
	"github.com/meshswarm/meshswarm/engine/gvisor/gofer"
	"github.com/meshswarm/meshswarm/engine/shim"
)

// SeenOwner is OwnerStatus for bind mounts: it returns whom the container in a directory saw as the owner of the
// account's files at its last start. That is root where files have real owners. It fails if the container has never
// started.
func SeenOwner(dir string) (uid, gid uint32, _ error) {
	if bundle, err := shim.ReadBundle(dir); err == nil {
		if c := gofer.ConfigOf(bundle); !c.Real {
			return c.UID, c.GID, nil
		}
	}

	spec, err := shim.ReadSpec(dir)
	return uint32(spec.UID), uint32(spec.GID), err
}
