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
		if err := AssignmentsSaver(dir, unsealed{})(saved); err != nil {
			t.Fatal(err)
		}
		loaded, err := LoadAssignments(dir, unsealed{})
		if err != nil || !reflect.DeepEqual(loaded, assignments()) || !reflect.DeepEqual(saved, assignments()) {
			t.Errorf("level %d: the assignments have changed: %v", level, err)
		}
		raw, err := assignmentsJournal(dir, unsealed{}).Load()
		entries := len(raw.Services["s"].Ports) + len(raw.Tasks["t"].EndpointSpec.Ports)
		if want := map[bool]int{false: 2000, true: 4}[feature.PortRanges.At(level)]; err != nil || entries != want {
			t.Errorf("level %d: the file has %d entries, want %d: %v", level, entries, want, err)
		}
	}
}

// A new task adds a few bytes to the file, however many others it has. Older programs get the file that they can read.
func TestSmallChangeOfAssignments(t *testing.T) {
	for _, c := range []struct {
		level, tasks int
		appends      bool
	}{
		{feature.Journals.Level() - 1, 10, false},
		{feature.Journals.Level(), 10, true},
		{feature.Journals.Level(), 1000, true},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, Node), fmt.Appendf(nil, `{"Level":%d}`, c.level), 0o600); err != nil {
			t.Fatal(err)
		}
		save, a := AssignmentsSaver(dir, unsealed{}), state.Assignments{Tasks: map[string]state.AssignedTask{}}
		var before, after []byte
		for _, tasks := range []int{c.tasks, c.tasks + 1} {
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
		if appends != c.appends || (appends && len(added) > 1000) {
			t.Errorf("%+v: %d bytes were written", c, len(added))
		}
		if _, err := LoadSealed[state.Assignments](dir, Assignments, unsealed{}); (err == nil) == c.appends {
			t.Errorf("%+v: read as by 0.5: %v", c, err)
		}
		if loaded, err := LoadAssignments(dir, unsealed{}); err != nil || len(loaded.Tasks) != c.tasks+1 {
			t.Errorf("%+v: %d tasks, %v", c, len(loaded.Tasks), err)
		}
	}
}
