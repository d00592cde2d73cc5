package control

import (
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestFailoverWithoutCopiesIsNoted(t *testing.T) {
	s, v := &state.Service{}, state.New().View()
	s.Spec.Labels = map[string]string{state.LabelVolumeCopies: "0"}
	if notes := copyNotes(v, s); len(notes) > 0 {
		t.Errorf("without a failover: %q", notes)
	}
	s.Spec.Labels[state.LabelVolumeFailover] = "30s"
	if notes := copyNotes(v, s); len(notes) != 1 || !strings.Contains(notes[0], "no failover") {
		t.Errorf("with a failover: %q", notes)
	}
}

func TestUpdateThatEndsCopiesIsNoted(t *testing.T) {
	service := func(labels string) *state.Service {
		s := &state.Service{}
		s.Spec.Labels, s.Spec.TaskTemplate.ContainerSpec = map[string]string{}, &swarm.ContainerSpec{}
		for label := range strings.FieldsSeq(labels) {
			key, value, _ := strings.Cut(label, "=")
			s.Spec.Labels["meshswarm.volumes."+key] = value
		}
		return s
	}
	for _, c := range []struct{ old, next, want string }{
		{"copies=1 outside=store", "copies=1", "off-site; if you did not mean that, set the label " +
			"meshswarm.volumes.outside=store again"},
		{"copies=1 failover=30s", "", "no longer copied"},
		{"copies=1 failover=30s", "copies=1", "no longer fails over"},
		{"copies=1 keep=last=12", "copies=1", "from last=12 to last=5,hourly=6,daily=7"},
		{"copies=1", "copies=1 keep=100", "from last=5,hourly=6,daily=7 to 100"},
		{"copies=1", "copies=1 keep=last=5,hourly=24,daily=7", ""},
		{"copies=1 outside=store", "copies=1 outside=store-2", ""},
		{"", "outside=store keep=1", ""},
	} {
		notes := volumeWarnings(state.New().View(), service(c.next), service(c.old))
		notes = slices.DeleteFunc(notes, func(note string) bool { return strings.Contains(note, "the swarm has 0") })
		if len(notes) != min(len(c.want), 1) || !strings.Contains(strings.Join(notes, ""), c.want) {
			t.Errorf("from %q to %q: %q, want %q", c.old, c.next, notes, c.want)
		}
	}
}
