package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/portrange/portrangetest"
	"github.com/meshswarm/meshswarm/raft/state"
)

type unsealed struct{}

func (unsealed) Seal(_, plain []byte) []byte           { return plain }
func (unsealed) Open(_, sealed []byte) ([]byte, error) { return sealed, nil }

// Ranges are short on disk, but only when the node cannot go back to a program that would misread them.
func TestAssignmentsWithRanges(t *testing.T) {
	assignments := func() state.Assignments {
		ports := portrangetest.Ports("udp", "host", 1000, 1999)
		return state.Assignments{
			Tasks:    map[string]state.AssignedTask{"t": {EndpointSpec: &swarm.EndpointSpec{Ports: ports}}, "u": {}},
			Services: map[string]state.AssignedService{"s": {Ports: ports}},
		}
	}
	for _, level := range []int{feature.PortRanges.Level() - 1, feature.PortRanges.Level()} {
		dir, saved := t.TempDir(), assignments()
		if err := os.WriteFile(filepath.Join(dir, Node), fmt.Appendf(nil, `{"Level":%d}`, level), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := SaveAssignments(dir, unsealed{}, saved); err != nil {
			t.Fatal(err)
		}
		loaded, err := LoadAssignments(dir, unsealed{})
		if err != nil || !reflect.DeepEqual(loaded, assignments()) || !reflect.DeepEqual(saved, assignments()) {
			t.Errorf("level %d: the assignments have changed: %v", level, err)
		}
		raw, err := LoadSealed[state.Assignments](dir, Assignments, unsealed{})
		entries := len(raw.Services["s"].Ports) + len(raw.Tasks["t"].EndpointSpec.Ports)
		if want := map[bool]int{false: 2000, true: 4}[feature.PortRanges.At(level)]; err != nil || entries != want {
			t.Errorf("level %d: the file has %d entries, want %d: %v", level, entries, want, err)
		}
	}
}
