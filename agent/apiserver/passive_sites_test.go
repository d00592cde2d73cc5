package apiserver

import (
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestPassiveSitesWaitForAllNodes(t *testing.T) {
	fc, c := startManager(t)
	setLevel := func(level int) {
		cluster := fc.store.View().Cluster().Clone()
		cluster.Level = level
		fc.change(t, cluster)
	}
	web := spec("web", withLabel(state.LabelWeb, "a.test:80 a.test/up:80,passive"))

	setLevel(state.Oldest)
	_, err := c.ServiceCreate(t.Context(), web, swarm.ServiceCreateOptions{})
	wantError(t, err, cerrdefs.IsInvalidArgument, "a.test/up: the option passive needs meshswarm 0.8 on all nodes")

	setLevel(state.Level)
	create(t, c, web)
}
