package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestVolumesOfOneOff(t *testing.T) {
	v := viewOf(t, &state.Node{ID: "n"})

	for name, c := range map[string]struct{ targets, want string }{
		"the same target":  {"/pg/live/", "/srv/files:/files :/files/tmp old:/pg/live/"},
		"inside a volume":  {"/pg/live/data", "live:/pg/live/:ro /srv/files:/files :/files/tmp old:/pg/live/data"},
		"above a volume":   {"/pg", "live:/pg/live/:ro /srv/files:/files :/files/tmp old:/pg"},
		"inside a path":    {"/files/a", "live:/pg/live/ /srv/files:/files:ro :/files/tmp old:/files/a"},
		"above a tmpfs":    {"/files", "live:/pg/live/ :/files/tmp old:/files"},
		"a similar target": {"/pg/live2", "live:/pg/live/ /srv/files:/files :/files/tmp old:/pg/live2"},
		"inside its own":   {"/a /a/b", "live:/pg/live/ /srv/files:/files :/files/tmp old:/a old:/a/b"},
	} {
		task := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{
			{Type: mount.TypeVolume, Source: "live", Target: "/pg/live/"},
			{Type: mount.TypeBind, Source: "/srv/files", Target: "/files"},
			{Type: mount.TypeTmpfs, Target: "/files/tmp"},
		}}}
		spec := api.OneOffSpec{Node: "n"}
		for target := range strings.FieldsSeq(c.targets) {
			spec.Volumes = append(spec.Volumes, api.OneOffVolume{Name: "old", Target: target})
		}

		if err := addVolumes(v, &task, spec); err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		var mounts []string
		for _, m := range task.ContainerSpec.Mounts {
			text := fmt.Sprintf("%s:%s", m.Source, m.Target)
			if m.ReadOnly {
				text += ":ro"
			}
			mounts = append(mounts, text)
		}
		if got := strings.Join(mounts, " "); got != c.want {
			t.Errorf("%s: the command mounts %q, want %q", name, got, c.want)
		}
	}
}

// TestOneOffKeepsGrantedMount: a deployer may keep a path only as an admin has granted it, which is writable here.
func TestOneOffKeepsGrantedMount(t *testing.T) {
	s := dataService(bindAt("/pg"))
	v := viewOf(t, &state.Node{ID: "n"}, s)
	rev := s.OneOffRevision(v, state.Hook{})
	volumes := []api.OneOffVolume{{Name: "old", Target: "/pg/data"}}
	if err := addVolumes(v, &rev.Spec, api.OneOffSpec{Node: "n", Volumes: volumes}); err != nil {
		t.Fatal(err)
	}

	task := &state.Task{ServiceID: s.ID, SpecVersion: rev.SpecVersion, OneOff: true}
	checked := oneOffSpec(v, rev, []state.Op{{Action: state.Create, Object: task}}).TaskTemplate.ContainerSpec.Mounts
	if len(checked) != 2 || checked[0].ReadOnly || checked[1].Source != "old" {
		t.Errorf("the rules for deployers get the mounts %+v, want the service's own and the volume", checked)
	}
	if !rev.Spec.ContainerSpec.Mounts[0].ReadOnly {
		t.Error("the command can write to the service's path")
	}
}
