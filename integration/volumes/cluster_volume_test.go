package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/volume/csi/csitest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestClusterVolumes: an unprivileged CSI plugin creates a volume. It follows its task to another node with the data,
// also through a restart of the agent, and is deleted when it is removed. The test uses the docker command.
//
//test:tags only-root
func TestClusterVolumes(t *testing.T) {
	l := lab.New(t, 2, 1)
	l.DetectFailures(t)
	storage := csitest.New(t.TempDir())
	if err := os.Chmod(storage.Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for i := 1; i <= 2; i++ {
		dir := filepath.Join(l.Data(i), "csi")
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		stop, err := storage.Serve(filepath.Join(dir, "disk.sock"), fmt.Sprintf("node%d", i))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(stop)
	}
	d := func(args ...string) string { t.Helper(); return strings.TrimSpace(l.Docker(t, 1, args...)) }
	out := d("volume", "create", "--driver", "disk", "--type", "mount", "--scope", "single", "--sharing", "none",
		"data")
	if out != "data" {
		t.Errorf("volume create: %s", out)
	}
	d("service", "create", "--detach", "--name", "db", "--no-resolve-image", "--restart-delay", "100ms",
		"--mount", "type=cluster,src=data,dst=/data", images.Probe)
	// on returns the node where the task runs, once that is another one than before.
	on := func(before string) (node string) {
		t.Helper()
		lab.Eventually(t, 2*time.Minute, "db with its volume", func() error {
			out := d("service", "ps", "--no-trunc", "--filter", "desired-state=running",
				"--format", "{{.Node}} {{.CurrentState}} {{.Error}}", "db")
			node, _, _ = strings.Cut(out, " ")
			if !strings.Contains(out, " Running ") || node == before || !storage.Attached("data", node) {
				return fmt.Errorf("task: %s; volume: %s", out, d("volume", "inspect", "data"))
			}
			return nil
		})
		return node
	}
	first := on("")
	container := func() string {
		found := l.Containers(t, "db")
		if len(found) != 1 {
			t.Fatalf("containers of db: %v", found)
		}
		return found[0]
	}
	mark := filepath.Join(t.TempDir(), "mark")
	if err := os.WriteFile(mark, []byte("precious"), 0o644); err != nil {
		t.Fatal(err)
	}
	l.OnEngine(t, "cp", mark, container()+":/data/mark")
	if data, err := os.ReadFile(filepath.Join(storage.Dir, "data", "mark")); err != nil || string(data) != "precious" {
		t.Fatalf("what the task wrote is not in the plugin's storage: %q %v", data, err)
	}

	l.Control(t, "kill", first)
	l.Control(t, "start", first)
	lab.Eventually(t, time.Minute, "the return of the node", func() error {
		out, err := l.TryDocker(1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
		if err != nil || strings.Count(out, "Ready") != 2 {
			return fmt.Errorf("%v %s", err, out)
		}
		return nil
	})
	d("node", "update", "--availability", "drain", first)
	second := on(first)
	if storage.Attached("data", first) {
		t.Errorf("both %s and %s have the volume", first, second)
	}
	if out := l.OnEngine(t, "cp", container()+":/data/mark", "-"); !strings.Contains(out, "precious") {
		t.Errorf("the data is not there after the move: %q", out)
	}
	out, err := l.TryDocker(1, "volume", "rm", "data")
	if err == nil || !strings.Contains(out, "still in use on "+second) {
		t.Errorf("volume rm: %v %s", err, out)
	}

	d("volume", "update", "--availability", "drain", "data")
	lab.Eventually(t, time.Minute, "release of the volume", func() error {
		if storage.Attached("data", second) {
			return fmt.Errorf("volume: %s", d("volume", "inspect", "data"))
		}
		return nil
	})
	lab.Eventually(t, time.Minute, "the reason why the next task waits", func() error {
		out := d("service", "ps", "--no-trunc", "db")
		if !strings.Contains(out, "cannot fulfill requested CSI volume mounts on") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	d("service", "rm", "db")
	lab.Eventually(t, time.Minute, "removal of the volume", func() error {
		out, err := l.TryDocker(1, "volume", "rm", "data")
		left := strings.Fields(d("volume", "ls", "--quiet", "--filter", "driver=disk"))
		if slices.Contains(left, "data") {
			return fmt.Errorf("%v %s", err, out)
		}
		return nil
	})
	if _, err := os.Stat(filepath.Join(storage.Dir, "data")); !os.IsNotExist(err) {
		t.Errorf("its storage is still there: %v", err)
	}
}
