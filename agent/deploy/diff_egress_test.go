package deploy

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/egress"
)

func TestDiffOfEgressLists(t *testing.T) {
	with := func(list string) (s swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "web"}
		if list != "" {
			s.Labels = map[string]string{egress.Label: list}
		}
		return s
	}
	for want, lists := range map[string][2]string{
		"x-egress everything → none":     {"", "none"},
		"x-egress none → public":         {"none", "public"},
		"x-egress public → everything":   {"public", ""},
		"x-egress +c.example -a.example": {"a.example,b.example", "b.example,c.example"},
	} {
		have, next := with(lists[0]), with(lists[1])
		if got := Diff(have, next); !slices.Equal(got, []string{want}) || ReplacesTasks(have, next) {
			t.Errorf("got %q, want %q without new tasks", got, want)
		}
	}
}
