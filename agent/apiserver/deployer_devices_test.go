package apiserver

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

// deviceWays has each part of a spec that could give a task a device, and a deployer's refusal.
var deviceWays = map[string]struct {
	edit    func(*swarm.ServiceSpec)
	refusal string
}{
	"a path": {addLabel(devices.Label, "/dev/dri"), "the device /dev/dri needs an admin"},
	"a GPU":  {addLabel(devices.Label, "nvidia.com/gpu*1"), "the device 1 of nvidia.com/gpu needs an admin"},
	"the container's label": {func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Labels = map[string]string{devices.Label: "/dev/dri"}
	}, "the device /dev/dri needs an admin"},
	"a generic resource": {func(s *swarm.ServiceSpec) {
		gpu := swarm.GenericResource{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: "GPU", Value: 1}}
		s.TaskTemplate.Resources = &swarm.ResourceRequirements{
			Reservations: &swarm.Resources{GenericResources: []swarm.GenericResource{gpu}},
		}
	}, "GenericResources needs an admin"},
	"a bind mount": {mountAt(mount.TypeBind, "/dev/dri"), "the node's path /dev/dri needs an admin"},
	"a volume's options": {func(s *swarm.ServiceSpec) {
		driver := &mount.Driver{Options: map[string]string{"type": "none", "o": "bind", "device": "/dev/dri"}}
		s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{
			Type: mount.TypeVolume, Source: "shop_dri", Target: "/dev/dri",
			VolumeOptions: &mount.VolumeOptions{DriverConfig: driver},
		}}
	}, "needs an admin"},
}

func TestDeployerGetsNoDevice(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	index := sw.leader.store.Index()
	asJob := withMode(swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}})
	for name, way := range deviceWays {
		fresh, web := stackSpec("shop", "new", way.edit), stackSpec("shop", "web", way.edit)
		job := stackSpec("shop", "once", way.edit, asJob)
		forRun := stackSpec("shop", "tool", way.edit, addLabel(state.LabelTemporary, "true"))
		for _, c := range []struct {
			request string
			body    any
		}{
			{"POST /services/create", fresh},
			{"POST /services/create", job},
			{"POST /services/create", forRun},
			{sw.updatePath("shop_web"), web},
			{"POST /meshswarm/stacks/shop/submit", deployOf(web)},
			{"POST /meshswarm/stacks/shop/submit", deployOf(job)},
		} {
			wantAnswer(t, name+": "+c.request, 403, way.refusal)(sw.send(t, c.request, c.body))
		}
	}
	for refusal, edit := range map[string]func(*swarm.ServiceSpec){
		`device \"dri\"`:          addLabel(devices.Label, "/dev/dri,dri"), // no part of an invalid label counts
		`unknown field \"devices`: addLabel(state.LabelPreStart, `[{"command":["a"],"devices":["/dev/dri"]}]`),
	} {
		wantAnswer(t, refusal, 400, refusal)(sw.send(t, "POST /services/create", stackSpec("shop", "new", edit)))
	}
	if sw.leader.store.Index() != index {
		t.Error("the store has changed")
	}

	// It keeps what an admin has given, but cannot roll back to what the admin has taken away.
	plain, given := stackSpec("shop", "web"), stackSpec("shop", "web", deviceWays["a path"].edit)
	sw.update(t, given)
	given.TaskTemplate.ForceUpdate++
	wantAnswer(t, "an update", 200, "")(sw.send(t, sw.updatePath("shop_web"), given))
	sw.update(t, plain)
	wantAnswer(t, "a rollback", 403, "the device /dev/dri")(
		sw.send(t, sw.updatePath("shop_web")+"&rollback=previous", plain))
}
