package volumes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// TestVolumes: the next task has the data that a task wrote to its volume, after a crash, an update, and scaling to
// zero and back. A volume is not removed while a service needs it, but can be removed afterwards.
//
//test:tags basic
func TestVolumes(t *testing.T) {
	l := lab.New(t, 3, 1)
	engine := func(args ...string) (string, error) {
		out, err := lab.Command("docker", []string{"DOCKER_HOST=" + l.Engine}, args...)
		return strings.TrimSpace(out), err
	}
	name := "meshswarm-test-" + state.NewID()
	t.Cleanup(func() { _, _ = engine("volume", "rm", "--force", name) })
	// running returns the service's container, once there is another one than before.
	running := func(before string) (id string) {
		t.Helper()
		lab.Eventually(t, 2*time.Minute, "a running task of db", func() (err error) {
			state := l.On(t, 1, "service", "ps", "--filter", "desired-state=running", "--format", "{{.CurrentState}}",
				"db")
			if !strings.HasPrefix(state, "Running") {
				return fmt.Errorf("its state is %q", state)
			}
			id, err = engine("ps", "--quiet", "--no-trunc", "--filter", "label=com.docker.swarm.service.name=db",
				"--filter", "volume="+name)
			if err == nil && (len(id) != 64 || id == before) {
				err = fmt.Errorf("containers %q", id)
			}
			return err
		})
		return id
	}
	l.Deploy(t, "--name", "db", "--restart-delay", "100ms",
		"--mount", "source="+name+",target=/data,volume-label=test="+name, "--mount", "target=/scratch", images.Probe)
	c := running("")
	mark := filepath.Join(t.TempDir(), "mark")
	if err := os.WriteFile(mark, []byte("precious"), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := engine("cp", mark, c+":/data/mark"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	scratch, err := engine("inspect", "--format",
		`{{range .Mounts}}{{if eq .Destination "/scratch"}}{{.Name}}{{end}}{{end}}`, c)
	if err != nil || scratch == "" {
		t.Fatalf("no anonymous volume: %v %s", err, scratch)
	}
	home := l.On(t, 1, "volume", "ls", "--filter", "name="+name, "--format", "{{.Node}}")
	check := func(after string) {
		t.Helper()
		c = running(c)
		if out, err := engine("cp", c+":/data/mark", "-"); err != nil || !strings.Contains(out, "precious") {
			t.Errorf("after %s the data is gone: %v %q", after, err, out)
		}
		on := l.On(t, 1, "service", "ps", "--filter", "desired-state=running", "--format", "{{.Node}}", "db")
		if on != home {
			t.Errorf("after %s the task is on %s, its data on %s", after, on, home)
		}
	}
	if out, err := engine("kill", c); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	check("a crash")
	l.On(t, 1, "service", "update", "--force", "db")
	check("an update")

	l.On(t, 1, "service", "scale", "db=0")
	lab.Eventually(t, time.Minute, "removal of the task", func() error {
		out, err := l.Run("-H", l.Socket(1), "volume", "rm", name)
		if err == nil {
			t.Fatal("the data of a service was removed")
		}
		if !strings.Contains(out, "holds data of service db") {
			return fmt.Errorf("volume rm: %s", out)
		}
		return nil
	})
	out := l.On(t, 1, "volume", "prune", "--all", "--force", "--filter", "label=test="+name)
	if strings.Contains(out, name) {
		t.Errorf("the data of a service was pruned: %s", out)
	}
	l.On(t, 1, "service", "scale", "db=1")
	check("scaling to zero and back")

	l.On(t, 1, "service", "rm", "db")
	lab.Eventually(t, time.Minute, "pruning of the volume", func() error {
		out := l.On(t, 1, "volume", "prune", "--all", "--force", "--filter", "label=test="+name)
		if !strings.Contains(out, name) {
			return fmt.Errorf("volume prune: %s", out)
		}
		return nil
	})
	lab.Eventually(t, time.Minute, "removal of the anonymous volume", func() error {
		if out, err := engine("volume", "inspect", scratch); err == nil {
			return errors.New(out)
		}
		return nil
	})
}
