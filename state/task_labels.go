package state

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/devices"
)

// TaskLabels are the labels of a service that become labels of its containers, where they may also be written.
var TaskLabels = []string{
	LabelRuntime, LabelOwner, LabelPreStart, LabelPostStart, LabelPreStop, LabelSecretEnv, LabelSwap, LabelSwappiness,
	devices.Label,
}

// TaskSpecOf returns the spec that a service's tasks follow: its template, with its TaskLabels on the container. So a
// change of these is a new revision.
func TaskSpecOf(s *swarm.ServiceSpec) swarm.TaskSpec {
	t := s.TaskTemplate
	for _, key := range TaskLabels {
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

var ownerForm = regexp.MustCompile(`^\d+(:\d+)?$`)

// CheckTaskLabels returns an error if one of TaskLabels has a value without a meaning.
func CheckTaskLabels(labels map[string]string) error {
	for _, key := range []string{LabelPreStart, LabelPostStart, LabelPreStop} {
		if _, err := ParseHooks(labels, key); err != nil {
			return err
		}
	}
	if value, ok := labels[LabelRuntime]; ok && value != GVisor {
		return fmt.Errorf("%s=%q: must be %q; without the label, tasks have their node's runtime",
			LabelRuntime, value, GVisor)
	}
	tooLarge := func(id string) bool {
		_, err := strconv.ParseInt(id, 10, 32)
		return err != nil
	}
	value, ok := labels[LabelOwner]
	if ok && (!ownerForm.MatchString(value) || slices.ContainsFunc(strings.Split(value, ":"), tooLarge)) {
		return fmt.Errorf("%s=%q: must be UID or UID:GID in numbers, such as 999:999", LabelOwner, value)
	}
	if _, err := devices.ParseLabel(labels); err != nil {
		return err
	}
	if labels[devices.Label] != "" && labels[LabelRuntime] == GVisor {
		return fmt.Errorf("%s: a task in gVisor (%s) cannot have devices: remove one of the two", devices.Label,
			LabelRuntime)
	}
	_, err := ParseSwap(labels)
	return err
}
