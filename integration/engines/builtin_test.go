package engines

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestBuiltinRuntime needs no container engine: the nodes run their containers themselves. Nothing is lost when a node
// is killed, and nothing is left when the lab is removed.
//
//test:tags own-engine
func TestBuiltinRuntime(t *testing.T) {
	t.Setenv(client.EnvOverrideHost, "")
	l := lab.NewOn(t, "", 3, 1)
	l.TolerateRestarts(t)
	if engine := os.Getenv(lab.EnvEngine); engine != "" { // an account without the sources: the engine has the image
		l.LoadArchive(t, engine, images.Probe)
	} else {
		lab.ImportImage(t, l.Socket(1), images.Probe)
	}
	l.On(t, 1, "service", "create", "--name", "web", "--mode", "global", "--publish", "8080:8080", images.Probe)
	answers := func() {
		t.Helper()
		for i := 1; i <= l.Nodes; i++ {
			lab.AnswerOf(t, "http://"+lab.Addr(i)+":8080/")
		}
	}
	answers()
	tasks := l.On(t, 1, "service", "ps", "--quiet", "web")
	processes := len(processesOf(t, l.Dir))

	l.Control(t, "kill", "node3")
	if left := len(processesOf(t, l.Dir)); left != processes-2 { // the parent and its agent
		t.Errorf("%d processes after the node's was killed, and %d before", left, processes)
	}
	l.Control(t, "start", "node3")
	answers()
	if now := l.On(t, 1, "service", "ps", "--quiet", "web"); now != tasks {
		t.Errorf("tasks were replaced: %q, before %q", now, tasks)
	}

	l.Control(t, "down")
	if left := processesOf(t, l.Dir); len(left) > 0 {
		t.Errorf("processes are left:\n%s", strings.Join(left, "\n"))
	}
	if _, err := os.Stat(l.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the lab's directory is left: %v", err)
	}
}

// processesOf returns the command lines of all processes that name a directory.
func processesOf(t *testing.T, dir string) (found []string) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		line, err := os.ReadFile(f)
		if err == nil && strings.Contains(string(line), dir) { // others may have ended
			found = append(found, strings.ReplaceAll(string(line), "\x00", " "))
		}
	}
	return found
}
