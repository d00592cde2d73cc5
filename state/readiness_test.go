package state

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
)

// TestKeepPorts follows a service through updates. All of its revisions keep their tasks.
func TestKeepPorts(t *testing.T) {
	var s Service
	var revisions []*Revision
	for _, step := range []struct {
		what, image, sites string
		target             uint32
		want               map[uint64]FormerPorts
	}{
		{"new", "1", "a.test:80", 80, nil},
		{"a corrected site applies at once", "1", "a.test:81", 80, nil},
		{"with an image, it is the new tasks'", "2", "a.test:82 b.test:82", 82,
			map[uint64]FormerPorts{1: {"a.test": 81, ":8080/tcp": 80}}},
		{"a second update", "3", "a.test:83", 82,
			map[uint64]FormerPorts{1: {"a.test": 81, ":8080/tcp": 80}, 2: {"a.test": 82}}},
		{"back to the first", "1", "a.test:81", 80,
			map[uint64]FormerPorts{2: {"a.test": 82, ":8080/tcp": 82}, 3: {"a.test": 83, ":8080/tcp": 82}}},
		{"a redirect has no port", "1", "a.test,redirect=b.test", 80,
			map[uint64]FormerPorts{2: {":8080/tcp": 82}, 3: {":8080/tcp": 82}}},
	} {
		old := s
		s.Spec = swarm.ServiceSpec{
			Labels:       map[string]string{LabelWeb: step.sites},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: step.image}},
			EndpointSpec: &swarm.EndpointSpec{
				Ports: []swarm.PortConfig{{PublishedPort: 8080, TargetPort: step.target}},
			},
		}
		s.KeepPorts(&old, revisions)
		if diff := cmp.Diff(step.want, s.FormerPorts); diff != "" {
			t.Errorf("%s: %s", step.what, diff)
		}
		if !SameJSON(s.Revision(), old.Revision()) {
			s.SpecVersion++
			revisions = append(revisions, s.Revision())
		}
	}
}

func TestAutoOrder(t *testing.T) {
	for _, c := range []struct {
		label, update, rollback string
		updates, rollbacks      bool
	}{
		{"", "", "", false, false},
		{OrderAuto, "", "", true, true},
		{OrderAuto, "stop-first", "", false, false},
		{OrderAuto, "start-first", "", false, true},
		{OrderAuto, "", "stop-first", true, false},
	} {
		s := swarm.ServiceSpec{
			Labels:       map[string]string{LabelUpdateOrder: c.label},
			UpdateConfig: &swarm.UpdateConfig{Order: c.update}, RollbackConfig: &swarm.UpdateConfig{Order: c.rollback},
		}
		FillUpdateConfigs(&s, ShownUpdateConfig)
		if AutoOrder(&s, false) != c.updates || AutoOrder(&s, true) != c.rollbacks {
			t.Errorf("%+v: %v, %v", c, AutoOrder(&s, false), AutoOrder(&s, true))
		}
	}
}
