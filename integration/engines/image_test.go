package engines

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestImageCopies: each node has its own engine, and there is no registry. An image that only the manager's engine has
// runs on both nodes, unchanged, even after another image has got its name. If no node has the image, the error says
// what to do.
func TestImageCopies(t *testing.T) {
	skiptest.NotInCI(t)
	first, second := newEngine(t), newEngine(t)
	first.load(t, images.Probe)
	l := lab.NewOn(t, first.host(), 1, 1)
	l.Nodes = 2
	l.Control(t, "up", "--nodes", "2", "--docker-host", second.host())

	checkSecondCopy, checkLogin := keepSecondCopy(t, l), deployWithLogin(t, l, first)
	out := l.Docker(t, 1, "service", "create", "--name", "probe", "--mode", "global", "--update-monitor", "1ms",
		"--health-interval", "1s", images.Probe)
	if strings.Contains(out, "could not be accessed on a registry") {
		t.Errorf("docker warns about an image that the swarm knows:\n%s", out)
	}
	id := strings.TrimSpace(l.Docker(t, 1, "image", "inspect", "--format", "{{.ID}}", images.Probe))
	spec := l.Docker(t, 1, "service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "probe")
	if !strings.Contains(spec, "@"+id) {
		t.Errorf("the service has image %s, not %s", spec, id)
	}
	running := func() string {
		return l.Docker(t, 2, "ps", "--filter", "label=com.docker.swarm.service.name=probe", "--quiet", "--no-trunc")
	}
	on2 := strings.TrimSpace(running())
	if got := strings.TrimSpace(l.Docker(t, 2, "inspect", "--format", "{{.Image}}", on2)); got != id {
		t.Errorf("node2 runs %s, not %s", got, id)
	}

	// The next build gets the same name. The service keeps its image until it is updated.
	built := l.Docker(t, 1, "commit", "--change", "LABEL build=2", strings.TrimSpace(
		l.Docker(t, 1, "ps", "--filter", "label=com.docker.swarm.service.name=probe", "--quiet")), images.Probe)
	next := strings.TrimSpace(built)
	l.Docker(t, 1, "service", "update", "--image", images.Probe, "probe")
	lab.Eventually(t, time.Minute, "the next build on node2", func() error {
		on2 := strings.Fields(running())
		if len(on2) != 1 {
			return fmt.Errorf("node2 has containers %v", on2)
		}
		if got := strings.TrimSpace(l.Docker(t, 2, "inspect", "--format", "{{.Image}}", on2[0])); got != next {
			return fmt.Errorf("node2 runs %s, not %s", got, next)
		}
		return nil
	})

	// An image that deploy builds on the first node runs on the second.
	dir := t.TempDir()
	for name, text := range map[string]string{
		// Only BuildKit knows --chmod.
		"Dockerfile":   "FROM " + images.Probe + "\nCOPY --chmod=0444 compose.yaml /\nLABEL build=3\n",
		"compose.yaml": `{services: {probe: {build: ., image: "meshswarm-example/built:1", deploy: {mode: global}}}}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	l.On(t, 1, "deploy", "--build", "--wait", "--compose-file", filepath.Join(dir, "compose.yaml"), "mine")
	built = strings.TrimSpace(l.Docker(t, 1, "image", "inspect", "--format", "{{.ID}}", "meshswarm-example/built:1"))
	on2 = strings.TrimSpace(l.Docker(t, 2, "ps", "--filter", "label=com.docker.swarm.service.name=mine_probe",
		"--quiet", "--no-trunc"))
	if got := strings.TrimSpace(l.Docker(t, 2, "inspect", "--format", "{{.Image}}", on2)); got != built {
		t.Errorf("node2 runs %s, not %s, which was built", got, built)
	}

	if out, err := l.Run("-H", l.Socket(1), "service", "create", "--name", "none", "--no-resolve-image",
		"no.such.example/thing:1"); err == nil ||
		!strings.Contains(out, "no manager has it: build or load it on a manager, or push it to a registry") {
		t.Errorf("an image that no node has: %v\n%s", err, out)
	}

	checkSecondCopy()
	checkLogin()
	testLongEngineStop(t, l, second)

	lab.ExpectProblem(t, health.CodeTasksMissing, "none")
}
