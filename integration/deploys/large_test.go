package deploys

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// writeFile writes a file of a project, and returns its path.
func writeFile(t *testing.T, dir, name, content string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// largeProject returns a Compose file whose twelve services have 4.6 MB of variables. The last one runs a command.
// They run on a worker, so that the leader's death fails none of their tasks.
func largeProject(t *testing.T, version byte, command string) string {
	t.Helper()
	const services = 12
	dir, random, value := t.TempDir(), rand.NewChaCha8([32]byte{version}), make([]byte, 48_000)
	text := "services:\n"
	for i := range services {
		variables := ""
		for v := range 4 {
			_, _ = random.Read(value)
			variables += fmt.Sprintf("V%d=%x\n", v, value)
		}
		writeFile(t, dir, fmt.Sprint("env", i), variables)
		runs := "busybox sleep 5000"
		if i == services-1 {
			runs = command
		}
		text += fmt.Sprintf("  s%02d: {image: %s, command: %s, stop_signal: SIGKILL, env_file: env%[1]d, "+
			"labels: {version: v%[4]d}, deploy: {placement: {constraints: [node.role==worker]}}}\n",
			i, images.Postgres, runs, version)
	}
	return writeFile(t, dir, "compose.yaml", text)
}

const largeVersions = "service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Labels.version}} large_s00 large_s11"

// deployLarge returns the command that deploys a version of largeProject.
func deployLarge(t *testing.T, version byte, command string) string {
	t.Helper()
	return "deploy --resolve-image never --quiet --wait --compose-file " + largeProject(t, version, command) + " large"
}

// TestLargeDeploy: a stack that exceeds a log entry is deployed, undone and rolled back like any other.
func TestLargeDeploy(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOn(t, "", 4, 3)
	l.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	expect(t, l, "", deployLarge(t, 1, "busybox sleep 5000"), 0)
	expect(t, l, "", deployLarge(t, 2, "busybox false"), 1, "Undone: ", "large_s00")
	lab.ExpectProblem(t, health.CodeTaskFailed, "large_s11")
	expect(t, l, "", largeVersions, 0, "v1\nv1")

	args := append([]string{"-H", l.Socket(2)}, strings.Fields(deployLarge(t, 3, "busybox sleep 5000"))...)
	cmd := exec.CommandContext(t.Context(), l.Binary, args...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	shows(t, l, outcomesOf+"large", "3:in progress")
	_ = cmd.Process.Kill() // it may have ended
	_ = cmd.Wait()
	leader := fmt.Sprint("node", l.Leader(t, 1))
	l.Control(t, "kill", leader)
	l.Control(t, "start", leader)
	shows(t, l, outcomesOf+"large", "3:succeeded:current")
	expect(t, l, "", largeVersions, 0, "v3\nv3")

	expect(t, l, "", "stack rollback large", 0)
	shows(t, l, outcomesOf+"large", "4:succeeded")
	expect(t, l, "", largeVersions, 0, "v1\nv1")
}
