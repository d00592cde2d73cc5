package control

import (
	"errors"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestContentInUse(t *testing.T) {
	var with, without swarm.ServiceSpec
	with.Name, without.Name = "web", "web"
	with.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Secrets: []*swarm.SecretReference{{SecretID: "id", SecretName: "s"}},
	}
	without.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	for _, tt := range []struct {
		name string
		s    state.Service
		used bool
	}{
		{"now", state.Service{Spec: with}, true},
		{"being removed", state.Service{Spec: with, PendingDelete: true}, false},
		{"before", state.Service{Spec: without, PreviousSpec: &with}, false},
		{"before a paused update", state.Service{Spec: without, PreviousSpec: &with,
			UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStatePaused}}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.s.ID = "web"
			secret := &state.Secret{ID: "id", Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: "s"}}}
			v := viewOf(t, &tt.s, secret)
			err := contentInUse(v, v.Secret("id"))
			const want = "secret 's' is in use by the following service: web"
			refused := err != nil && err.Error() == want
			if (tt.used && !refused) || (!tt.used && err != nil) {
				t.Errorf("%v", errors.Unwrap(err))
			}
		})
	}
}
