package sched

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestPlaceable(t *testing.T) {
	n := &state.Node{ID: "n1"}
	n.Spec.Labels = map[string]string{"disk": "ssd"}
	n.Description.Platform = swarm.Platform{OS: "linux", Architecture: "x86_64"}
	on := func(arch string) []swarm.Platform { return []swarm.Platform{{OS: "linux", Architecture: arch}} }
	for name, tt := range map[string]struct {
		placement *swarm.Placement
		want      bool
	}{
		"none": {nil, true},
		"satisfied": {&swarm.Placement{Constraints: []string{"node.labels.disk==ssd", "node.id!=n2"},
			Platforms: on("amd64")}, true},
		"one not satisfied": {&swarm.Placement{Constraints: []string{"node.labels.disk==ssd", "node.id==n2"}}, false},
		"not understood":    {&swarm.Placement{Constraints: []string{"disk"}}, false},
		"another platform":  {&swarm.Placement{Platforms: on("arm64")}, false},
		"what is no filter": {&swarm.Placement{MaxReplicas: 1,
			Preferences: []swarm.PlacementPreference{
				{Spread: &swarm.SpreadOver{SpreadDescriptor: "node.labels.zone"}},
			}}, true},
	} {
		if got := Placeable(tt.placement)(n); got != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// TestCompareOrder: a task is not replaced because the docker command sorts lists at each update, or a user changes
// their order.
func TestCompareOrder(t *testing.T) {
	secret := func(name string) *swarm.SecretReference {
		return &swarm.SecretReference{SecretID: name, File: &swarm.SecretReferenceFileTarget{Name: name}}
	}
	config := func(name string) *swarm.ConfigReference {
		return &swarm.ConfigReference{ConfigID: name, File: &swarm.ConfigReferenceFileTarget{Name: name}}
	}
	revision := func(env []string, args []string, z, a int) *revisionInfo {
		names := []string{"z", "a"}
		return newRevisionInfo(&state.Revision{
			Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
				Env: env, Args: args, Mounts: []mount.Mount{{Target: names[z]}, {Target: names[a]}},
				Secrets: []*swarm.SecretReference{secret(names[z]), secret(names[a])},
				Configs: []*swarm.ConfigReference{config(names[z]), config(names[a])},
			}},
			Endpoint: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: uint32(1 + z)},
				{TargetPort: uint32(1 + a)}}},
		})
	}
	directory := func(o *mount.BindOptions) *revisionInfo {
		r := revision([]string{"Z=1", "A=1"}, []string{"-a", "-b"}, 0, 1)
		r.Spec.ContainerSpec.Mounts[0].BindOptions = o
		return r
	}
	was := revision([]string{"Z=1", "A=1"}, []string{"-a", "-b"}, 0, 1)
	for name, c := range map[string]struct {
		now  *revisionInfo
		want difference
	}{
		"a directory that may be made": {directory(&mount.BindOptions{CreateMountpoint: true}), same},
		"another kind of mount": {directory(&mount.BindOptions{CreateMountpoint: true, Propagation: "shared"}),
			different},
		"another order":               {revision([]string{"A=1", "Z=1"}, []string{"-a", "-b"}, 1, 0), same},
		"arguments in another order":  {revision([]string{"Z=1", "A=1"}, []string{"-b", "-a"}, 0, 1), different},
		"another value, which counts": {revision([]string{"Z=1", "A=1", "Z=2"}, []string{"-a", "-b"}, 0, 1), different},
	} {
		if got := compare(was, c.now); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
