package state

import (
	"fmt"
	"maps"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/label"
)

// passedLabels are the labels of a service that become labels of its containers, where they may also be written.
var passedLabels = Labels.Keys(func(r *label.Row) bool { return r.Containers == label.Passed })

// TaskSpecOf returns the spec that a service's tasks follow: its template, with the labels that are label.Passed on
// the container. So a change of these is a new revision.
func TaskSpecOf(s *swarm.ServiceSpec) swarm.TaskSpec {
	t := s.TaskTemplate
	for _, key := range passedLabels {
		if value, ok := s.Labels[key]; ok && t.ContainerSpec != nil {
			c := *t.ContainerSpec
			c.Labels = map[string]string{}
			maps.Copy(c.Labels, t.ContainerSpec.Labels)
			c.Labels[key] = value
			t.ContainerSpec = &c
		}
	}
	return t
}

// Revision returns the revision of the service's present spec, within its Confinement.
func (s *Service) Revision() *Revision {
	spec := s.Confinement.confine(TaskSpecOf(&s.Spec))
	return &Revision{ServiceID: s.ID, SpecVersion: s.SpecVersion, Spec: spec, Endpoint: s.Spec.EndpointSpec}
}

// CheckTaskLabels returns an error if a label of a task's container has a value without a meaning.
func CheckTaskLabels(labels map[string]string) error {
	if err := Labels.Check(label.Container, labels); err != nil {
		return err
	}
	if labels[devices.Label] != "" && labels[LabelRuntime] == GVisor {
		return fmt.Errorf("%s: a task in gVisor (%s) cannot have devices: remove one of the two", devices.Label,
			LabelRuntime)
	}
	return nil
}

// DropForOneOff deletes the labels that do not apply to a one-off command, from those of a service or a container.
func DropForOneOff(on label.Objects, labels map[string]string) {
	maps.DeleteFunc(labels, func(key, _ string) bool {
		row := Labels.Of(key)
		return row.IsOn(on) && row.OneOff == label.Dropped
	})
}
