package migrate

import (
	"os"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

func TestProjectBindsOfExistingStacks(t *testing.T) {
	machine, _ := os.Hostname()
	const all = "/srv/app/data /srv/app/conf:ro /srv/app/.ssh:ro /srv/other /mnt/media"
	for name, c := range map[string]struct {
		origin, binds, followed string
		noHistory               bool
		want                    string
	}{
		"deployed on a node": {
			origin: state.DeployOrigin("node1", "/srv/app"), binds: all, want: `["/srv/app/conf","/srv/app/data"]`,
		},
		"the node has another name than its machine": {
			origin: state.DeployOrigin(machine, "/srv/app"), binds: all, want: `["/srv/app/conf","/srv/app/data"]`,
		},
		"a path beside the project whose edits are followed": {
			origin: state.DeployOrigin("node1", "/srv/app"), binds: "/srv/app /srv/shared:ro",
			followed: "/in/srv/shared=1", want: `["/srv/app","/srv/shared"]`,
		},
		"an unknown machine":       {binds: all},
		"only the machine's files": {binds: "/var/run/docker.sock /etc/ssl:ro"},
		"deployed by Docker":       {binds: all, noHistory: true},
	} {
		container := &swarm.ContainerSpec{
			Image: "app", Labels: map[string]string{projectfiles.LabelBoundFiles: c.followed},
		}
		for bind := range strings.FieldsSeq(c.binds) {
			source, isReadOnly := strings.CutSuffix(bind, ":ro")
			container.Mounts = append(container.Mounts,
				mount.Mount{Type: mount.TypeBind, Source: source, Target: "/in" + source, ReadOnly: isReadOnly})
		}

		s := &state.Service{ID: "web"}
		s.Spec.Name, s.Spec.Labels = "shop_web", map[string]string{state.LabelStack: "shop"}
		s.Spec.TaskTemplate.ContainerSpec = container
		s.PreviousSpec = new(s.Spec)
		objects := []state.Object{s, &state.Node{ID: "n", Description: swarm.NodeDescription{Hostname: "node1"}}}
		if !c.noHistory {
			objects = append(objects,
				&state.Deploy{Stack: "shop", Number: 1, Origin: c.origin, Outcome: state.DeploySucceeded})
		}

		store, propose := oldStore(t, objects...)
		before := store.View().Service("web")
		mustMigrate(t, store, propose)
		after := store.View().Service("web")
		for _, spec := range []*swarm.ServiceSpec{&after.Spec, after.PreviousSpec} {
			if got := spec.Labels[state.LabelProjectBinds]; got != c.want {
				t.Errorf("%s: the label is %s, want %s", name, got, c.want)
			}
		}
		if after.Version != before.Version {
			t.Errorf("%s: the service counts as updated", name)
		}
	}
}
