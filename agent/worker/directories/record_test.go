package directories

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// node is a Record on a machine that has what its map says.
type node struct {
	*Record
	t       *testing.T
	machine map[string]Found
	level   int
}

func newNode(t *testing.T, machine map[string]Found) *node {
	n := &node{t: t, machine: machine, level: state.Level}
	n.Record = New(Config{
		File: filepath.Join(t.TempDir(), File), Logger: slog.Default(),
		Look:  func(path string) Found { return n.machine[path] },
		Level: func() int { return n.level },
	})
	return n
}

// writer returns the first replica of an image that we do not know.
func writer(source string) state.AssignedTask {
	t := state.AssignedTask{Task: state.Task{ServiceName: "vault", Slot: 1}}
	t.Spec.ContainerSpec = &swarm.ContainerSpec{Image: "vault", Mounts: []mount.Mount{{
		Type: mount.TypeBind, Source: source, Target: "/data", BindOptions: &mount.BindOptions{CreateMountpoint: true},
	}}}
	return t
}

func (n *node) note(t state.AssignedTask) {
	n.t.Helper()
	if err := n.Note(t); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) wantPaths(when string, want ...string) {
	n.t.Helper()
	paths, err := n.Paths()

	var got []string
	for _, p := range paths {
		got = append(got, p.Path)
	}
	if err != nil || !slices.Equal(got, want) {
		n.t.Errorf("%s, Paths() = %q, %v, want %q", when, got, err, want)
	}
}

func TestWritablePathWithFilesTies(t *testing.T) {
	const at = "/etc/letsencrypt"
	for name, c := range map[string]struct {
		found  Found
		change func(*state.AssignedTask)
		want   []string
	}{
		"with files":          {found: Found{Content: Filled}, want: []string{at}},
		"closed to the node":  {found: Found{Content: Closed}, want: []string{at}},
		"on a network":        {found: Found{Content: Filled, OnNetwork: true}},
		"of a global service": {Found{Content: Filled}, func(t *state.AssignedTask) { t.Task.Slot = 0 }, nil},
		"that is only read": {Found{Content: Filled}, func(t *state.AssignedTask) {
			t.Spec.ContainerSpec.Mounts[0].ReadOnly = true
		}, nil},
		"with shared-binds": {Found{Content: Filled}, func(t *state.AssignedTask) {
			t.ServiceLabels = map[string]string{state.LabelSharedBinds: "true"}
		}, nil},
	} {
		n, task := newNode(t, map[string]Found{at: c.found}), writer(at)
		if c.change != nil {
			c.change(&task)
		}

		n.note(task)
		n.note(task)
		n.wantPaths("for a path "+name, c.want...)
	}
}

func TestEmptyDirectoryTiesOnceItHasHadFiles(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newNode(t, map[string]Found{"/srv/inbox": {Content: Empty}})
		n.note(writer("/srv/inbox"))
		n.wantPaths("while the first files may be on their way", "/srv/inbox")

		<-time.After(firstFiles) // on the bubble's clock
		n.wantPaths("when none have come")

		n.machine["/srv/inbox"] = Found{Content: Filled}
		n.wantPaths("with a file", "/srv/inbox")

		n.machine["/srv/inbox"] = Found{Content: Empty}
		n.wantPaths("when it is empty again", "/srv/inbox")
	})
}

func TestExistingPathIsReportedAfterTheUpgrade(t *testing.T) {
	n := newNode(t, map[string]Found{"/mnt/media": {Content: Filled}, "/srv/new": {Content: Empty}})
	n.level = state.Oldest

	n.note(writer("/mnt/media"))
	n.note(writer("/srv/new"))

	n.machine["/srv/shop"] = Found{Content: Filled}
	ofProject := writer("/srv/shop")
	ofProject.ServiceLabels = map[string]string{state.LabelProjectBinds: `["/srv/shop"]`}
	n.note(ofProject)
	n.wantPaths("beside nodes of the last release", "/srv/new", "/srv/shop")

	n.level = state.Level
	n.wantPaths("when all are upgraded", "/mnt/media", "/srv/new", "/srv/shop")
}

func TestDirectoryThatWasCreatedForReaders(t *testing.T) {
	n, reader := newNode(t, map[string]Found{"/srv": {Content: Filled}}), writer("/srv/a/b")
	reader.Spec.ContainerSpec.Mounts[0].ReadOnly = true
	wantSource := func(at string, want state.BindSource) {
		t.Helper()
		if got, err := n.Source(at, state.SourcePresent); got != want || err != nil {
			t.Errorf("Source(%s) = %s, %v, want %s", at, got, err, want)
		}
	}

	n.note(reader)
	n.machine["/srv/a"] = Found{Content: Filled}
	n.machine["/srv/a/b"] = Found{Content: Empty}
	wantSource("/srv/a", state.SourcePresent)
	wantSource("/srv/a/b", state.SourceDoubtful)
	n.wantPaths("without a writer")

	n.note(writer("/srv/a/b"))
	wantSource("/srv/a/b", state.SourcePresent)
	n.wantPaths("with a writer", "/srv/a/b")
}

func TestRecordOfLastRelease(t *testing.T) {
	const stored = `[{"Kind":"directory","Path":"/tmp/pg","Service":"db","Slot":1,"Created":1},
		{"Kind":"directory","Path":"/srv/unused","Created":1,"Unused":true}]`
	n := newNode(t, map[string]Found{"/tmp/pg": {Content: Empty}, "/srv/unused": {Content: Filled}})
	if err := os.WriteFile(n.cfg.File, []byte(stored), 0o600); err != nil {
		t.Fatal(err)
	}

	n.wantPaths("with the old record", "/tmp/pg")
}
