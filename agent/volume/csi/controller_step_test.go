package csi

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/volume"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/meshswarm/meshswarm/state"
)

// steps does one step after another with a volume until there is none left, or one fails. With force, the steps count
// as tried before.
func (w *world) steps(name string, force bool) error {
	w.t.Helper()
	for {
		v := w.store.View()
		c := v.ClusterVolumeByName(name)
		if c == nil {
			return nil
		}
		t := &term{
			store:   w.store,
			propose: w.propose,
			release: w.release,
			plugins: w.nodes["n1"].Plugins,
			log:     slog.New(slog.DiscardHandler),
			users:   map[string]map[string]string{},
		}
		for _, x := range v.Tasks() {
			t.addUser(x)
		}
		s := step{term: t, view: v, volume: c, wanted: t.wanted(c.ID), force: force}
		if moved, err := s.do(w.t.Context()); err != nil || !moved {
			return err
		}
	}
}

// newAttached returns a world whose node n1 has the volume data attached for the task t1, and not mounted yet.
func newAttached(t *testing.T) *world {
	t.Helper()
	w := newWorld(t)
	w.create("data", volume.ScopeSingleNode)
	w.task("t1", "n1", "data")
	if err := w.steps("data", false); err != nil {
		t.Fatal(err)
	}
	return w
}

// unmounted fails the test if a node still has what was mounted at path.
func unmounted(t *testing.T, path string) {
	t.Helper()
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("the node still has it: %v", err)
	}
}

// remove removes a volume like `volume rm --force`.
func (w *world) remove(name string) {
	w.update(name, func(c *state.ClusterVolume) { c.PendingDelete, c.Forced = true, true })
}

// TestForcedWhileTaskStops: a forced removal does not detach the storage of a task that is still stopping. The node
// unmounts it afterwards, as usual.
func TestForcedWhileTaskStops(t *testing.T) {
	t.Parallel()
	w := newAttached(t)
	path := w.mount("t1", "data")
	w.remove("data")
	w.end("t1") // in the store, while the container still has its grace period
	if err := w.steps("data", true); err == nil || !strings.Contains(err.Error(), "still in use by task t1") ||
		!w.storage.Attached("data", "host-n1") {
		t.Fatalf("while the task stops: %v; attached: %t", err, w.storage.Attached("data", "host-n1"))
	}
	if err := w.nodes["n1"].TaskStopped("t1"); err != nil {
		t.Fatal(err)
	}
	if err := w.steps("data", true); err != nil || w.volume("data") != nil {
		t.Fatalf("afterwards: %v, %+v", err, w.volume("data"))
	}
	unmounted(t, path)
}

// TestForcedMadeLate: a volume that the plugin creates after its forced removal has begun is deleted there, too.
func TestForcedMadeLate(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("data", volume.ScopeSingleNode)
	w.remove("data")
	if err := w.steps("data", true); err != nil || w.volume("data") != nil {
		t.Fatalf("%v, %+v", err, w.volume("data"))
	}
	if _, err := os.Stat(filepath.Join(w.storage.Dir, "data")); !os.IsNotExist(err) {
		t.Errorf("its storage is still there: %v", err)
	}
}

// TestProblemDoesNotWake: when the leader records a volume's problem, that does not cause another try at once.
func TestProblemDoesNotWake(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		change func(*state.ClusterVolume)
		wakes  bool
	}{
		{"another problem", func(c *state.ClusterVolume) { c.Problem = "request 2 was refused" }, false},
		{"a user's change", func(c *state.ClusterVolume) { c.PendingDelete = true }, true},
	} {
		old := &state.ClusterVolume{ID: "v", Problem: "request 1 was refused"}
		next := old.Clone()
		tt.change(next)
		affected := map[string]struct{}{}
		(&term{}).apply(state.New().View(), state.Change{Old: old, New: next}, affected)
		if _, wakes := affected["v"]; wakes != tt.wakes {
			t.Errorf("%s wakes the volume: %t", tt.name, wakes)
		}
	}
}

// TestStagedOnly: a volume that was staged, and could not be published, is unstaged.
func TestStagedOnly(t *testing.T) {
	t.Parallel()
	w := newAttached(t)
	w.storage.Fail("NodePublishVolume", status.Error(codes.Internal, "no"))
	w.storage.Fail("NodeUnpublishVolume", status.Error(codes.NotFound, "it is not published"))
	if _, err := w.nodes["n1"].mount(t.Context(), "t1", "id-data"); err == nil {
		t.Fatal("mounted")
	}
	if err := w.nodes["n1"].TaskStopped("t1"); err != nil {
		t.Fatal(err)
	}
	if users, err := w.nodes["n1"].Release(t.Context(), "id-data"); err != nil || len(users) > 0 {
		t.Fatal(err)
	}
	if calls := w.storage.Calls(); !slices.Contains(calls, "NodeUnstageVolume data host-n1") {
		t.Errorf("the plugin did %q", calls)
	}
}

// TestUnmountAll: a node that leaves unmounts all volumes, also those that the leader does not release.
func TestUnmountAll(t *testing.T) {
	t.Parallel()
	w := newAttached(t)
	path := w.mount("t1", "data")
	if err := w.nodes["n1"].UnmountAll(t.Context(), false); err == nil ||
		!strings.Contains(err.Error(), "still in use by task t1") {
		t.Fatalf("with a task: %v", err)
	}
	if err := w.nodes["n1"].TaskStopped("t1"); err != nil {
		t.Fatal(err)
	}
	w.restart("n1")
	if err := w.nodes["n1"].UnmountAll(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	unmounted(t, path)
}

// TestIdle: a node unmounts a volume without tasks by itself, and keeps one that a task has.
func TestIdle(t *testing.T) {
	t.Parallel()
	w := newAttached(t)
	path, node := w.mount("t1", "data"), w.nodes["n1"]
	if idle := node.unmountIdle(t.Context(), map[string]bool{"id-data": true}); len(idle) > 0 {
		t.Errorf("idle with a task: %v", idle)
	}
	if err := node.TaskStopped("t1"); err != nil {
		t.Fatal(err)
	}
	idle := node.unmountIdle(t.Context(), nil)
	if _, err := os.Lstat(path); err != nil || !idle["id-data"] {
		t.Fatalf("idle since just now: %v; %v", idle, err)
	}
	idle = node.unmountIdle(t.Context(), idle)
	if len(idle) > 0 {
		t.Errorf("afterwards: %v", idle)
	}
	unmounted(t, path)
}
