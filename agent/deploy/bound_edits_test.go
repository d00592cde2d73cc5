package deploy

import (
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

func TestUndoNamesEditedPathsOfNodes(t *testing.T) {
	spec := func(name, digests string) (s swarm.ServiceSpec) {
		s.Name = name
		s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Labels: map[string]string{projectfiles.LabelBoundFiles: digests},
			Mounts: []mount.Mount{
				{Type: mount.TypeBind, Source: "/shop/app.conf", Target: "/app.conf"},
				{Type: mount.TypeBind, Source: "/shop/certs", Target: "/certs"},
			},
		}
		return s
	}
	const before = "/app.conf=1,/certs=1"
	d := &state.Deploy{Run: &state.DeployRun{}}
	for name, digests := range map[string]string{"web": "/app.conf=2,/certs=1", "worker": before} {
		earlier := spec(name, before)
		d.Services = append(d.Services, state.DeployedService{Spec: spec(name, digests)})
		d.Run.Listed = append(d.Run.Listed, state.ListedService{Name: name})
		d.Run.Changes = append(d.Run.Changes, state.ServiceChange{Name: name, Before: &earlier, Restored: true})
	}

	r := newRun(d, nil, &Swarm{})
	r.undo()

	p := Progress(r.d, nil, 0)
	if !slices.Equal(p.Undone, []string{"worker"}) {
		t.Errorf("undone are %v, want only worker", p.Undone)
	}
	if len(p.Stayed) != 1 || !strings.Contains(p.Stayed[0].Why, "edit of /shop/app.conf:") {
		t.Errorf("not undone are %+v, want web with its file", p.Stayed)
	}
}
