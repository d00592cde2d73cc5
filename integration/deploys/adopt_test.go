package deploys

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// dockersProject has each kind of data that a newer default could harm.
const dockersProject = `
x-app: &app
  image: plain:1
  command: busybox sleep 5000
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1ms}}
services:
  db: {<<: *app, volumes: ["db:/files"]}
  unnamed: {<<: *app, volumes: [/files]}
  spread:
    <<: *app
    volumes: ["spread:/files"]
    deploy: {replicas: 2, update_config: {monitor: 1ms}}
volumes: {db: , spread: }
`

// TestAdoptDefaults takes over a stack from `docker stack deploy`, which has no record of its defaults. Neither an
// unchanged deploy nor adopting today's defaults replaces a task, and named volumes survive later replacements.
func TestAdoptDefaults(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOn(t, "", 2, 1)
	l.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	l.On(t, 1, "image", "tag", images.Postgres, "plain:1") // the replicas of a database may not share a volume
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(dockersProject), 0o600); err != nil {
		t.Fatal(err)
	}
	deploy := func(flags ...string) string {
		t.Helper()
		args := []string{"deploy", "--wait", "--resolve-image", "never", "-c", file}
		return l.On(t, 1, slices.Concat(args, flags, []string{"old"})...)
	}
	tasks := func() string { return l.On(t, 1, "stack", "ps", "--quiet", "old") }

	l.Docker(t, 1, "stack", "deploy", "--detach=false", "--resolve-image", "never", "-c", file, "old")
	withData := []string{"old_db.1", "old_unnamed.1", "old_spread.1", "old_spread.2"}
	for _, task := range withData {
		l.On(t, 1, "exec", task, "busybox", "touch", "/files/"+task)
	}
	before := tasks()

	if out := deploy(); !strings.Contains(out, "has older defaults") {
		t.Errorf("an unchanged deploy:\n%s", out)
	}
	if out := l.On(t, 1, "status"); !strings.Contains(out, "Stack old has older defaults") {
		t.Errorf("status:\n%s", out)
	}

	// As with Docker, a task that Docker's command has deployed cannot pass on its unnamed volume.
	if err := os.WriteFile(file, []byte(strings.Replace(dockersProject, "5000", "6000", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	changed := []string{"-H", l.Socket(1), "deploy", "--resolve-image", "never", "-c", file, "old"}
	if out, err := lab.Command(l.Binary, nil, changed...); err == nil || !strings.Contains(out, "old_unnamed:/files") {
		t.Errorf("a deploy that would lose the unnamed volume ends with %v:\n%s", err, out)
	}
	if err := os.WriteFile(file, []byte(dockersProject), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := deploy("--adopt-defaults"); !strings.Contains(out, "meshswarm cp old_unnamed:/files") {
		t.Errorf("adopting does not say how to save the unnamed volume:\n%s", out)
	}
	if out := deploy() + l.On(t, 1, "status"); strings.Contains(out, "older defaults") {
		t.Errorf("after adopting:\n%s", out)
	}
	if now := tasks(); now != before {
		t.Errorf("the stack has the tasks\n%safter\n%s", now, before)
	}

	for _, service := range []string{"old_db", "old_spread"} {
		l.On(t, 1, "service", "update", "--force", "--quiet", service)
	}
	for _, task := range withData {
		l.On(t, 1, "exec", task, "busybox", "ls", "/files/"+task)
	}
}
