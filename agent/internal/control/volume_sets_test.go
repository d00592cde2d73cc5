package control

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/raft/state"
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
