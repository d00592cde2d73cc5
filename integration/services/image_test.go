package services

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestWrongImage: an update to an image ID that no node has stops nothing, although the new task needs the old one's
// port. The next update gets that port, whatever its order.
func TestWrongImage(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.Shared(t)
	l.Deploy(t, lab.Unwatched, "--name", "one", "--constraint", "node.hostname==node1",
		"--publish", "mode=host,published=8131,target=8080", images.Probe)
	first := l.AnyTask(t, "one")
	if out, err := l.Run("-H", l.Socket(1), "service", "update", "--no-resolve-image", "--image",
		strings.Repeat("0", 64), "one"); err == nil || !strings.Contains(out, "paused") {
		t.Fatalf("the update: %v\n%s", err, out)
	}
	lab.AnswerOf(t, "http://127.0.0.1:8131/")
	if now := l.AnyTask(t, "one"); now != first {
		t.Fatalf("%s runs instead of %s", now, first)
	}

	l.On(t, 1, "service", "update", "--image", images.Probe, "--force", "--update-order", "start-first", "one")
	l.AwaitReplicas(t, time.Minute, "one", "1/1")
	lab.AnswerOf(t, "http://127.0.0.1:8131/")
	now := l.AnyTask(t, "one")
	if now == first {
		t.Errorf("%s was not replaced", first)
	}
	limit := l.OnEngine(t, "inspect", "--format", `{{index .HostConfig.LogConfig.Config "max-size"}}`, now)
	if strings.TrimSpace(limit) == "" {
		t.Error("the task's log has no limit")
	}

	lab.ExpectProblem(t, health.CodeTaskFailed, "one")
}
