package services

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestTaskWaitsForItsPath: nodes report the source of a bind mount, so its task waits instead of being rejected.
func TestTaskWaitsForItsPath(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.Shared(t)
	source := filepath.Join(l.Dir, rand.Text()[:8]+".conf") // nodes may still report the file of an earlier run
	stack := fmt.Sprintf(`services: {web: {image: %q, volumes: [{type: bind, source: %q, target: /conf,
  bind: {create_host_path: false}}]}}`, images.Probe, source)
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(stack), 0o644); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "deploy", "--detach", "-c", file, "late")
	lab.Eventually(t, time.Minute, "status names the path", func() error {
		out, _ := l.Run("--host", l.Socket(1), "status") // it fails while there is a problem
		if !strings.Contains(out, source+" is missing on node1 and node2") {
			return fmt.Errorf("status says: %s", out)
		}
		return nil
	})
	if err := os.WriteFile(source, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	l.AwaitReplicas(t, time.Minute, "late_web", "1/1")
	if tasks := strings.Fields(l.On(t, 1, "service", "ps", "--quiet", "late_web")); len(tasks) != 1 {
		t.Errorf("the service has had the tasks %v, want only one", tasks)
	}
}
