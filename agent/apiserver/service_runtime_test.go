package apiserver

import (
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestTaskLabels(t *testing.T) {
	fc, c := startManager(t)
	onContainer := func(value string) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Labels = map[string]string{state.LabelRuntime: value}
		}
	}
	refused := func(s swarm.ServiceSpec, text string) {
		t.Helper()
		_, err := c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
		wantError(t, err, cerrdefs.IsInvalidArgument, text)
	}
	refused(spec("x", withLabel(state.LabelRuntime, "native")), `must be "gvisor"`)
	refused(spec("x", onContainer("")), `must be "gvisor"`)
	refused(spec("x", withLabel(state.LabelOwner, "postgres")), "must be UID or UID:GID")

	id := create(t, c, spec("db"))
	for i, key := range []string{state.LabelRuntime, state.LabelOwner} {
		value := []string{"gvisor", "999:999"}[i]
		s := inspect(t, c, id)
		withLabel(key, value)(&s.Spec)
		if _, err := c.ServiceUpdate(t.Context(), id, s.Version, s.Spec, swarm.ServiceUpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		if r := fc.store.View().Revision(id, uint64(i+2)); r == nil || r.Spec.ContainerSpec.Labels[key] != value {
			t.Errorf("the revision after %s: %+v", key, r)
		}
	}
	if own := inspect(t, c, id).Spec.TaskTemplate.ContainerSpec.Labels; len(own) > 0 {
		t.Errorf("the service's spec has got container labels: %v", own)
	}
}

func TestRuntimeLabelOfContainer(t *testing.T) {
	_, _, _, c := attachedNode(t)
	config := &container.Config{Image: "busybox", Labels: map[string]string{state.LabelRuntime: state.GVisor}}
	_, err := c.ContainerCreate(t.Context(), config, nil, nil, nil, "one")
	wantError(t, err, cerrdefs.IsInvalidArgument, "--runtime runsc")
	host := &container.HostConfig{Runtime: "runsc"}
	if _, err = c.ContainerCreate(t.Context(), config, host, nil, nil, "one"); err != nil {
		t.Error(err)
	}
}
