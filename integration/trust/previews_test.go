package trust

import (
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

// previewProject has a volume of each kind. Its task notes each of its starts in them.
const previewProject = `
services:
  db:
    image: ` + images.Tools + `
    command: [sh, -c, "echo start | busybox tee -a /data/starts /unnamed/starts; exec busybox sleep 1000"]
    volumes: ["data:/data", /unnamed]
    pre_start: [{command: [busybox, "true"]}]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1ms}}
    x-copies: 1
  init:
    image: ` + images.Tools + `
    command: [busybox, sleep, "1000"]
    volumes: ["./init.sql:/init.sql", "./uploads:/uploads"]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1ms}}
volumes: {data: {}}`

// TestPreviewOutlivesItsNode removes a confined preview while its node is down, and deploys it again.
func TestPreviewOutlivesItsNode(t *testing.T) {
	skiptest.NotInCI(t)
	// Each node needs its own volumes, and on Docker before 26 a deployer cannot mount a single writable file.
	l, dir := lab.NewOn(t, "", 3, 1), t.TempDir()
	l.LoadArchive(t, lab.EngineHost(t), images.Tools)
	for name, text := range map[string]string{"compose.yaml": previewProject, "init.sql": "select 1;\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	env := []string{"BINARY=" + l.Binary, "SOCKET=" + l.Socket(1), "DOCKER_CONFIG=" + t.TempDir()}
	try := func(script string) (string, error) {
		return lab.Command("sh", env, "-ec", `cd "$0"; admin() { "$BINARY" -H "$SOCKET" "$@"; }
			ci() { "$BINARY" -H ci.access "$@"; }; fails() { if "$@"; then exit 1; fi; }; `+script, dir)
	}
	run := func(script string, want ...string) string {
		t.Helper()
		out, err := try(script)
		t.Logf("%s\n%s", script, out)
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Fatalf("no %q", text)
			}
		}
		return strings.TrimSpace(out)
	}
	await := func(script, want string) {
		t.Helper()
		lab.Eventually(t, time.Minute, script, func() error {
			if out, err := try(script); err != nil || strings.TrimSpace(out) != want {
				return fmt.Errorf("%q, want %q: %w", out, want, lab.ErrOr(err))
			}
			return nil
		})
	}
	const volumes = "admin volume ls -f name=preview --format '{{.Node}}' 2>/dev/null | sort | xargs"
	const starts = "ci exec preview-1_db busybox cat /data/starts /unnamed/starts | xargs"

	run(`admin image share ` + images.Tools + `
		admin access add ci --stack 'preview-*' --constraint node.hostname==node3 --expiry 48h`)
	run("ci deploy --wait preview-1; ci status", "warning: the access of ci expires in", "ends the access of ci")
	run("fails ci stack rm --volumes --force preview-1; ci stack ls", "--remove-volumes", "preview-1")
	run("admin access update ci --remove-volumes --expiry 2160h --constraint-rm node.hostname==node3 " +
		"--constraint-add node.role==worker")
	await(volumes, "node3 node3 node3 node3")
	await("admin volume ls --format '{{.Copies}}' | grep -c 'node2 (.* old)'", "2")
	run("echo n | ci stack rm --volumes preview-1; ci stack ls", "with its copies on node2", "\npreview-1 ")

	l.DetectFailures(t)
	l.Control(t, "kill", "node3")
	await("admin node ls --filter name=node3 --format '{{.Status}}'", "Down")
	run("ci stack rm --volumes --force preview-1; ci status || true",
		"node node3 does not answer, and deletes volume preview-1_data when it is back", "was removed with its stack")
	run("ci deploy --wait preview-1")
	await(starts, "start start")
	l.Control(t, "start", "node3")
	await(volumes, "node2 node2 node2 node2")
	await(starts, "start start")

	// Without the flag, only the volumes that no task has changed go.
	run("ci stack rm --detach=false preview-1")
	await(volumes, "node2 node2")
	run("admin node update --availability drain node3; ci stack rm --volumes --force --detach preview-1")
	run("ci deploy --wait preview-1")
	await(starts, "start start")
	if left := run("ci stack rm --volumes --force preview-1 >/dev/null; " + volumes); left != "" {
		t.Errorf("volumes are left on %s", left)
	}
	await("admin volume ls -q; admin status | grep -c preview || true", "0")
}
