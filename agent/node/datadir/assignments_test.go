package datadir

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/secrets/sealedfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
)

type unsealed struct{}

func (unsealed) Seal(_, plain []byte) []byte           { return plain }
func (unsealed) Open(_, sealed []byte) ([]byte, error) { return sealed, nil }

// Ranges are short on disk.
func TestAssignmentsWithRanges(t *testing.T) {
	assignments := func() state.Assignments {
		ports := portrangetest.Ports("udp", "host", 1000, 1999)
		return state.Assignments{
			Tasks:    map[string]state.AssignedTask{"t": {EndpointSpec: &swarm.EndpointSpec{Ports: ports}}, "u": {}},
			Services: map[string]state.AssignedService{"s": {Ports: ports}},
		}
	}
	dir, saved := t.TempDir(), assignments()
	if err := AssignmentsSaver(dir, unsealed{})(saved); err != nil {
		t.Fatal(err)
	}

	loaded, err := LoadAssignments(dir, unsealed{})
	if err != nil || !reflect.DeepEqual(loaded, assignments()) || !reflect.DeepEqual(saved, assignments()) {
		t.Errorf("the assignments have changed: %v", err)
	}
	raw, err := assignmentsJournal(dir, unsealed{}).Load()
	entries := len(raw.Services["s"].Ports) + len(raw.Tasks["t"].EndpointSpec.Ports)
	if err != nil || entries != 4 {
		t.Errorf("the file has %d entries, want 4: %v", entries, err)
	}

	// Up to format 5, the file is not a journal, and lists each port.
	if err := sealedfile.Save(dir, Assignments, unsealed{}, assignments()); err != nil {
		t.Fatal(err)
	}
	if loaded, err := LoadAssignments(dir, unsealed{}); err != nil || !reflect.DeepEqual(loaded, assignments()) {
		t.Errorf("the assignments of format 5 have changed: %v", err)
	}
}

// A new task adds a few bytes to the file, however many others it has.
func TestSmallChangeOfAssignments(t *testing.T) {
	for _, others := range []int{10, 1000} {
		dir := t.TempDir()
		save, a := AssignmentsSaver(dir, unsealed{}), state.Assignments{Tasks: map[string]state.AssignedTask{}}
		var before, after []byte
		for _, tasks := range []int{others, others + 1} {
			a.Tasks = maps.Clone(a.Tasks)
			for i := range tasks {
				a.Tasks[fmt.Sprint(i)] = state.AssignedTask{Task: state.Task{Slot: i}}
			}
			if err := save(a); err != nil {
				t.Fatal(err)
			}
			before = after
			after, _ = os.ReadFile(filepath.Join(dir, Assignments))
			after = bytes.TrimRight(after, "\x00")
		}

		added, appends := bytes.CutPrefix(after, before)
		if !appends || len(added) > 1000 {
			t.Errorf("beside %d tasks: %d bytes were written, want at most 1000 at the end", others, len(added))
		}
		if loaded, err := LoadAssignments(dir, unsealed{}); err != nil || len(loaded.Tasks) != others+1 {
			t.Errorf("beside %d tasks: loaded %d, %v", others, len(loaded.Tasks), err)
		}
	}
}
