package assign

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A service's login is for the registry of its present image. A task of an earlier spec may have another.
func TestLoginStaysInItsRegistry(t *testing.T) {
	for _, c := range []struct {
		now, earlier string
		gets         bool
	}{
		{"reg.example/web:2", "reg.example/web:1", true},
		{"team/web:2", "team/web:1", true},
		{"reg.example/web:2", "other.example/web:1", false},
		{"team/web:2", "Other/web:1", false},
	} {
		service := &state.Service{ID: "web", SpecVersion: 2, RegistryAuth: "login"}
		service.Spec.Name, service.Spec.TaskTemplate.ContainerSpec = "web", &swarm.ContainerSpec{Image: c.now}
		earlier := &state.Revision{ServiceID: "web", SpecVersion: 1}
		earlier.Spec.ContainerSpec = &swarm.ContainerSpec{Image: c.earlier}
		v := state.New().View().With([]state.Object{service, earlier})
		body := newTaskBody(v, &state.Task{ServiceID: "web", SpecVersion: 1})
		if (body.auth != "") != c.gets {
			t.Errorf("a task of %s in a service of %s has the login %q", c.earlier, c.now, body.auth)
		}
	}
}
