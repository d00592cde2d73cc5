package deploy

import (
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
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

func TestRollbackOfSeeds(t *testing.T) {
	// Each mount is VOLUME:TARGET:SEED. A target with a dot is a file.
	spec := func(mounts string) *swarm.ServiceSpec {
		c := &swarm.ContainerSpec{}
		for m := range strings.FieldsSeq(mounts) {
			parts := strings.Split(m, ":")
			labels := map[string]string{state.LabelProjectPath: "./" + parts[0], state.LabelSeeded: "true"}
			if strings.Contains(parts[1], ".") {
				labels[state.LabelSeeded] = state.SeededFile
			}
			c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeVolume, Source: parts[0], Target: parts[1],
				VolumeOptions: &mount.VolumeOptions{Labels: labels}})
			c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: parts[2],
				File: &swarm.SecretReferenceFileTarget{Name: parts[1], Mode: state.SeedMode}})
		}
		return &swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: c}}
	}
	for name, c := range map[string]struct{ earlier, now, want string }{
		"the earlier files come back":  {"v:/d:1", "v:/d:2", "v:/d:1"},
		"a removed mount comes back":   {"v:/d:1", "", "v:/d:1"},
		"an added directory stays":     {"", "v:/d:2", "v:/d:2"},
		"an added file goes":           {"", "v:/a.conf:2", ""},
		"another volume has its files": {"v:/d:1", "w:/d:2", "w:/d:2"},
	} {
		restored := spec(c.earlier)
		KeepData(restored, spec(c.now))
		got := restored.TaskTemplate.ContainerSpec
		var mounts []string
		for _, m := range got.Mounts {
			mounts = append(mounts, m.Source+":"+m.Target+":"+pointer.Value(state.SeedOf(got, m)).SecretName)
		}
		if !slices.Equal(mounts, strings.Fields(c.want)) || len(got.Secrets) != len(mounts) {
			t.Errorf("%s: %q with %d secrets, want %q", name, mounts, len(got.Secrets), c.want)
		}
	}
}
