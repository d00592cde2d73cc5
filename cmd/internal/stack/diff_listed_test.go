package stack

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestListedDiff(t *testing.T) {
	spec := func(image, secret string) (s swarm.ServiceSpec) {
		s.Labels = map[string]string{state.LabelWeb: "a.test:80,request-header=Key:" + secret}
		s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Image: image, Args: []string{"-p", secret}, Env: []string{"PW=" + secret},
		}
		return s
	}
	want := []string{"Labels." + state.LabelWeb, "Args", "Env (PW)", "Image app:1 → app:2"}
	if d := listedDiff(spec("app:1", "old"), spec("app:2", "new")); !slices.Equal(d, want) {
		t.Errorf("got %q, want %q", d, want)
	}
}
