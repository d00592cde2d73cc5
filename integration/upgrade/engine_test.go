package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/userns"
	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/integration/releasedtest"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
)

// TestEngineGoesBack: while a node of a release holds the swarm at its level, this program writes nothing to a
// built-in engine's directory that the release could not read. So the release finds the images, containers and volumes
// of both versions. The test runs with the last release, and with 0.2, whose images are converted at level 3.
func TestEngineGoesBack(t *testing.T) {
	lab.OnlyOnce(t)
	if err := userns.Check(); err != nil {
		skiptest.Lacks(t, "the built-in engine needs user namespaces: %v", err)
	}
	for _, from := range releases.Selected() {
		if from.Level != unconvertedLevel && from != releasedtest.Last() {
			continue
		}
		for _, runtime := range []string{"builtin", "crun"} {
			t.Run(from.Version+"/"+runtime, func(t *testing.T) {
				if runtime == "crun" { // the one whose images are converted at level 3
					skiptest.Program(t, "crun", "crun")
				}
				goBack(t, release(from), runtime)
			})
		}
	}
}

// unconvertedLevel is the last level at which the built-in engine unpacks no layers.
const unconvertedLevel = 2

func goBack(t *testing.T, from release, runtime string) {
	old := &lab.Lab{Binary: from.program(t)}
	manager, n := lab.NewSoleNode(t, old), lab.NewSoleNode(t, old)
	for i, node := range []*lab.SoleNode{manager, n} {
		addr := lab.Addr(81 + i)
		node.Up(t, "--no-swarm", "--listen-addr", addr+":2477", "--advertise-addr", addr, "--data-path-port", "4879",
			"--publish-addr", addr, "--hostname", fmt.Sprint("node", i),
			"--runtime", "builtin", "--oci-runtime", runtime)
	}
	docker := func(node *lab.SoleNode, args ...string) string {
		t.Helper()
		out, err := node.Docker("", args...)
		if err != nil {
			t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return out
	}
	docker(manager, "swarm", "init")
	token := docker(manager, "swarm", "join-token", "--quiet", "worker")
	docker(n, "swarm", "join", "--token", token, lab.Addr(81)+":2477")
	restart := func(with *lab.Lab) {
		t.Helper()
		n.Terminate(t)
		n.Lab = with
		n.Up(t)
	}
	// use leaves a container that has written its name to a volume of that name.
	use := func(name, image string) {
		t.Helper()
		docker(n, "run", "--name", name, "--network", "none", "--volume", name+":/data", image,
			"sh", "-c", "cat /data/name 2>/dev/null || echo "+name+" >/data/name")
	}
	records := func() string {
		return docker(n, "inspect", "--format", "{{.Id}}", images.Tools, "imported", "before", "after") +
			docker(n, "volume", "inspect", "--format", "{{.Name}} {{.Mountpoint}}", "before", "after")
	}
	dir := t.TempDir()
	docker(&lab.SoleNode{Host: lab.EngineHost(t)}, "save", "--output", dir+"/image.tar", images.Tools)
	docker(n, "load", "--input", dir+"/image.tar")
	use("before", images.Tools)

	restart(&lab.Lab{Binary: lab.Binary(t)})
	lab.Eventually(t, time.Minute, "the upgraded node", func() error {
		out := manager.Do(t, "node", "ls", "--format", "{{.Status}}")
		if out != "Ready\nReady" {
			return fmt.Errorf("the nodes are %q", out)
		}
		return nil
	})
	restart(n.Lab) // an engine converts when it is opened
	docker(n, "run", "--detach", "--name", "running", "--network", "none", "--stop-signal", "KILL", images.Tools,
		"sleep", "600")
	t.Cleanup(func() { docker(n, "rm", "--force", "running") })
	docker(n, "export", "--output", dir+"/files.tar", "running")
	docker(n, "import", dir+"/files.tar", "imported")
	docker(n, "save", "--output", dir+"/image.tar", "imported")
	docker(n, "rmi", "imported")
	docker(n, "load", "--input", dir+"/image.tar")
	use("after", "imported")
	want := records()
	_, err := os.Stat(filepath.Join(n.Dir, "d", "engine", "images", "layers"))
	if err == nil && from.Level == unconvertedLevel {
		t.Error("the engine has unpacked layers")
	}

	restart(old)
	if got := records(); got != want {
		t.Errorf("%s has\n%s\nof\n%s", from.Version, got, want)
	}
	for _, name := range []string{"before", "after"} {
		if out := docker(n, "start", "--attach", name); out != name {
			t.Errorf("the container %s prints %q", name, out)
		}
	}
	docker(n, "exec", "running", "sh", "-c", ":")
	docker(n, "save", "--output", dir+"/image.tar", "imported", images.Tools)
}
