package deploy

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestRollbackOverAChangeOfKind(t *testing.T) {
	spec := func(sent bool) *swarm.ServiceSpec {
		c := &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "v", Target: "/d/"}}}
		if sent {
			c = &swarm.ContainerSpec{Secrets: []*swarm.SecretReference{
				{File: &swarm.SecretReferenceFileTarget{Name: "/d", Mode: state.ArchiveMode}}}}
		}
		return &swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: c}}
	}
	for _, wasSent := range []bool{false, true} {
		old := spec(wasSent)
		lost := KeepData(old, spec(!wasSent))
		if c := old.TaskTemplate.ContainerSpec; len(c.Mounts) != 1 || len(c.Secrets) > 0 || (lost != nil) != wasSent {
			t.Errorf("sent before: %v; it gets %v and %v, and loses %v", wasSent, c.Mounts, c.Secrets, lost)
		}
	}
	image := map[string]struct{}{"/d": {}}
	if paths := state.UnnamedPaths(spec(true).TaskTemplate.ContainerSpec, image); paths != nil {
		t.Errorf("sent files are covered by the unnamed volumes %v", paths)
	}
}
