package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// TestReaderFollowsVolume: a service that reads the volume of another runs beside it. The volumes that hold configs are
// not listed, and --force removes a volume that only ended tasks hold.
func TestReaderFollowsVolume(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.New(t, 2, 1)
	name := "meshswarm-test-" + state.NewID()
	t.Cleanup(func() { _, _ = lab.Command("docker", []string{"DOCKER_HOST=" + l.Engine}, "volume", "rm", name) })
	file := filepath.Join(t.TempDir(), "conf")
	if err := os.WriteFile(file, []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "config", "create", "conf", file)
	mount := "source=" + name + ",target=/data"
	l.Deploy(t, "--name", "db", "--constraint", "node.hostname==node2", "--config", "conf", "--mount", mount,
		images.Probe)
	l.Deploy(t, "--name", "reader", "--mount", mount+",readonly", images.Probe)
	if on := l.On(t, 1, "service", "ps", "--format", "{{.Node}}", "reader"); on != "node2\n" {
		t.Errorf("the reader runs on %q, and the volume is on node2", on)
	}
	listed := l.On(t, 1, "volume", "ls", "--format", "{{.Name}} {{.Labels}}")
	if regexp.MustCompile(`[0-9a-f]{64} .*` + regexp.QuoteMeta(state.LabelTask) + `=`).MatchString(listed) {
		t.Errorf("the volume of a config is listed:\n%s", listed)
	}
	remove := []string{"-H", l.Socket(1), "volume", "rm", "--node", "node2", name}
	if out, err := l.Run(append(remove, "--force")...); err == nil || !strings.Contains(out, "is in use by") {
		t.Fatalf("volume rm --force while tasks run: %v\n%s", err, out)
	}

	// The old tasks stay as the services' history, with their containers.
	for _, service := range []string{"db", "reader"} {
		l.On(t, 1, "service", "update", "--detach", "--mount-rm", "/data", service)
	}
	lab.Eventually(t, time.Minute, "the end of the tasks", func() error {
		if by := l.On(t, 1, "volume", "ls", "--filter", "name="+name, "--format", "{{.UsedBy}}"); strings.Count(by,
			"(stopped)") != 2 {
			return fmt.Errorf("the volume is used by %s", by)
		}
		return nil
	})
	if out, err := l.Run(remove...); err == nil {
		t.Fatalf("volume rm removes containers without --force: %s", out)
	}
	if out, err := l.Run(append(remove, "--force")...); err != nil {
		t.Errorf("volume rm --force: %v\n%s", err, out)
	}
}
