package validate

import (
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// validateVolumePlacement refuses replicas that would share the files of a database server,
// which the second server would corrupt, or fail to lock.
func validateVolumePlacement(spec *swarm.ServiceSpec) error {
	if !state.SharesVolumes(spec) || tasksAtOnce(spec.Mode) < 2 {
		return nil
	}
	c := spec.TaskTemplate.ContainerSpec
	for _, m := range c.Mounts {
		shared := slices.Contains(state.LocalVolumes(c), m.Source) && !strings.Contains(m.Source, "{{")
		if shared && !m.ReadOnly && holdsDatabase(c.Image, m) {
			return apierr.Invalid("service %s cannot run %d replicas: all would write to volume %s at %s, and the "+
				"files of a database server tolerate only one writer. Run one replica, or give each replica its own "+
				"volume with `name: %[3]s-{{.Task.Slot}}` (the new volumes start empty)", spec.Name,
				tasksAtOnce(spec.Mode), m.Source, m.Target)
		}
	}
	return nil
}

// holdsDatabase reports whether a container of an image keeps a database server's files in a mount.
func holdsDatabase(image string, m mount.Mount) bool {
	if state.IsSeededFile(m) {
		return false
	}
	target := path.Clean(m.Target)
	if dbimage.IsDataDir(target) {
		return true
	}
	// Elsewhere, files from the checkout are the server's settings or scripts.
	mayBeData := !state.IsSeeded(m) || path.Base(target) == "data" || strings.HasPrefix(target, "/var/lib/")
	return dbimage.IsServer(image) && mayBeData
}
