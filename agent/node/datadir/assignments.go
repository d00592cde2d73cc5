package datadir

import (
	"maps"
	"path/filepath"

	"github.com/meshswarm/meshswarm/secrets/journal"
	"github.com/meshswarm/meshswarm/secrets/sealedfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

func assignmentsJournal(dir string, s sealedfile.Sealer) *journal.Journal[state.Assignments] {
	return &journal.Journal[state.Assignments]{
		Path: filepath.Join(dir, Assignments), AD: []byte(Assignments), Sealer: s,
	}
}

// LoadAssignments reads the last assignments. A missing or damaged file means no assignments: the next session brings
// them; the error says why.
func LoadAssignments(dir string, s sealedfile.Sealer) (state.Assignments, error) {
	a, err := assignmentsJournal(dir, s).Load()
	return withPorts(a, portrange.UnpackShared()), err
}

// AssignmentsSaver returns a function that keeps assignments for the next start. It packs their ports, and writes only
// what has changed. Calls must not overlap.
func AssignmentsSaver(dir string, s sealedfile.Sealer) func(state.Assignments) error {
	file := assignmentsJournal(dir, s)
	return func(a state.Assignments) error { return file.Save(withPorts(a, portrange.Pack)) }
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
