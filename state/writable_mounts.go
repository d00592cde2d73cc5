package state

import (
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// socketPath matches sockets, and the default directories of nodes' sockets, which have no data.
var socketPath = lazyregexp.New(`\.sock$|^(/var)?/run(/user/\d+)?/meshswarm/?$`)

// WritableMounts returns the volumes and bind mounts through which tasks can write files that other tasks may see.
func WritableMounts(spec *swarm.TaskSpec) (out []mount.Mount) {
	if spec.ContainerSpec == nil {
		return nil
	}
	for _, m := range spec.ContainerSpec.Mounts {
		if outlivesTask(m) && !(m.Type == mount.TypeBind && socketPath.MatchString(m.Source)) {
			out = append(out, m)
		}
	}
	return out
}
