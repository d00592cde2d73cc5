package validate

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestVolumePlacement(t *testing.T) {
	const refused = "tolerate only one writer"
	volume := func(name, target string) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: name, Target: target}
	}
	seeded := func(target string) mount.Mount {
		m := volume("files", target)
		m.VolumeOptions = &mount.VolumeOptions{
			Labels: map[string]string{state.LabelProjectPath: "./files", state.LabelSeeded: "true"},
		}
		return m
	}
	reader := volume("data", "/data")
	reader.ReadOnly = true
	for _, tt := range []struct {
		name, rule, image string
		replicas          uint64
		mount             mount.Mount
		want              string
	}{
		{"one server", "shared", "redis:7", 1, volume("data", "/data"), ""},
		{"two servers", "shared", "redis:7", 2, volume("data", "/data"), refused},
		{"a server under another name", "shared", "shop-db", 2, volume("data", "/var/lib/postgresql/data/"), refused},
		{"a data directory from the checkout", "shared", "redis:7", 2, seeded("/data"), refused},
		{"settings from the checkout", "shared", "redis:7", 2, seeded("/etc/redis"), ""},
		{"an application", "shared", "shop-web", 2, volume("media", "/data"), ""},
		{"readers", "shared", "redis:7", 2, reader, ""},
		{"a volume for each replica", "shared", "redis:7", 2, volume("data-{{.Task.Slot}}", "/data"), ""},
		{"a volume on each node", "per-node", "redis:7", 2, volume("data", "/data"), ""},
		{"a misspelt rule", "node", "shop-web", 1, volume("data", "/data"), `must be "shared" or "per-node"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			spec := &swarm.ServiceSpec{}
			spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &tt.replicas}
			spec.Labels = map[string]string{state.LabelVolumePlacement: tt.rule}
			spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: tt.image, Mounts: []mount.Mount{tt.mount}}
			err := validateOwnLabels(spec)
			if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}
