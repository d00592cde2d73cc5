package datadir

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/portrange"
	"github.com/meshswarm/meshswarm/raft/state"
)

// LoadAssignments reads the last assignments. A missing or damaged file means no assignments: the next session brings
// them; the error says why.
func LoadAssignments(dir string, s Sealer) (state.Assignments, error) {
	a, err := LoadSealed[state.Assignments](dir, Assignments, s)
	return withPorts(a, portrange.UnpackShared()), err
}

// SaveAssignments keeps the assignments for the next start. It packs their ports once programs that could not read that
// form refuse the directory.
func SaveAssignments(dir string, s Sealer, a state.Assignments) error {
	if feature.PortRanges.At(storedLevel(dir)) {
		a = withPorts(a, portrange.Pack)
	}
	return SaveSealed(dir, Assignments, s, a)
}

// storedLevel returns the swarm's level as the file Node has it (config.Stored), or 0 if that cannot be read.
func storedLevel(dir string) int {
	var stored struct{ Level int }
	if text, err := os.ReadFile(filepath.Join(dir, Node)); err == nil {
		_ = json.Unmarshal(text, &stored)
	}
	return stored.Level
}

// withPorts returns a copy of assignments with their lists of ports converted.
func withPorts(a state.Assignments, convert portrange.Convert) state.Assignments {
	a.Tasks, a.Services = maps.Clone(a.Tasks), maps.Clone(a.Services)
	for id, t := range a.Tasks {
		t.EndpointSpec = convert.Endpoint(t.EndpointSpec)
		a.Tasks[id] = t
	}
	for id, s := range a.Services {
		s.Ports = convert(s.Ports)
		a.Services[id] = s
	}
	return a
}
