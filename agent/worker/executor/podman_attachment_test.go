package executor

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/state"
)

func TestUnusedAttachedDirsAreRemoved(t *testing.T) {
	podman := &engineClient{api: podmanAPI(t, map[string]http.HandlerFunc{
		"GET containers/json": func(w http.ResponseWriter, _ *http.Request) {
			labels := map[string]string{state.LabelAttached: `{"Sandbox":"stopped"}`}
			_ = json.NewEncoder(w).Encode([]container.Summary{{Labels: labels}})
		},
	})}
	dirs := attachedDirs(t.TempDir())
	for name, age := range map[string]time.Duration{"gone": 2 * creationTime, "stopped": 2 * creationTime, "new": 0} {
		made := time.Now().Add(-age)
		if err := errors.Join(os.Mkdir(dirs.of(name), 0o700), os.Chtimes(dirs.of(name), made, made)); err != nil {
			t.Fatal(err)
		}
	}

	if err := dirs.removeUnused(t.Context(), podman); err != nil {
		t.Fatal(err)
	}
	left, _ := filepath.Glob(filepath.Join(string(dirs), "*"))
	if want := []string{dirs.of("new"), dirs.of("stopped")}; !slices.Equal(left, want) {
		t.Errorf("left are %q, want %q", left, want)
	}
}

// After a reboot, another process may have the sandbox's ID. A container must not start in that one's network.
func TestNamespaceLinkLeadsOnlyToItsSandbox(t *testing.T) {
	a := &attachmentController{sandbox: taskSandbox{id: "task", dirs: sandboxDirs(t.TempDir())}}
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(a.sandbox.dirs.of("task"), 0o700), a.linkNamespace(dir, os.Getpid())); err != nil {
		t.Fatal(err)
	}

	link := filepath.Join(dir, namespaceLink)
	if _, err := os.Readlink(link); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(link); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the link leads into a process that is not the sandbox: %v", err)
	}
}
