package deploys

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
)

// The commits of the releases whose commands carry out deploys themselves.
const (
	release03 = "66d62435"
	release04 = "3a576ced"
)

// hooksLevel is the level of the first release that can deploy a stack with hooks.
const hooksLevel = 3

// dependent is a stack with a dependency and a hook, which exits with a code.
func dependent(version, hookCode int) string {
	return fmt.Sprintf(`
x-app: &app
  image: %s
  command: busybox sleep 5000
  stop_signal: SIGKILL
  environment: {VERSION: "%d"}
  deploy: {update_config: {monitor: 100ms}}
services:
  db: {<<: *app, environment: {}}
  web: {<<: *app, depends_on: [db], pre_start: [{command: [sh, -c, "echo migrating; exit %d"]}]}
  worker: *app
`, images.Postgres, version, hookCode)
}

// TestOlderSwarm deploys to a swarm of 0.4, whose leader leaves the work to the command.
func TestOlderSwarm(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOf(t, releases.Program(t, release04), "", 1, 1)
	l.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	const wait, versions = deploy + "--quiet --wait old", versionsOf + "old_web old_worker"
	expect(t, l, dependent(1, 0), wait, 0, "Creating service old_db", "Creating service old_web")
	expect(t, l, dependent(2, 0), wait, 0)
	expect(t, l, "", versions, 0, "VERSION=2", "VERSION=2")
	t.Log(expect(t, l, dependent(3, 7), wait, 1, "non-zero exit (7)", "| migrating"))
	expect(t, l, "", versionsOf+"old_worker", 0, "VERSION=2")
	expect(t, l, "", outcomesOf+"old", 0, "3:failed")
	expect(t, l, "", "stack rollback --quiet --force old 1", 0)
	expect(t, l, "", versions, 0, "VERSION=1", "VERSION=1")
}

// olderCommand returns a scenario in which a release's command and this one take turns to deploy a stack.
func olderCommand(commit string) func(*testing.T, *lab.Lab) {
	return func(t *testing.T, l *lab.Lab) {
		older := *l
		older.Binary = releases.Program(t, commit)
		stack := "by" + commit
		for i, commands := range []*lab.Lab{&older, l, &older} {
			expect(t, commands, dependent(i, 0), deploy+"--quiet --wait "+stack, 0)
			want := fmt.Sprint("VERSION=", i)
			expect(t, l, "", versionsOf+stack+"_web "+stack+"_worker", 0, want, want)
		}
	}
}

// testOlderCommandOverData: the command of 0.3 would mount a directory of the node in place of a project's volume.
func testOlderCommandOverData(t *testing.T, l *lab.Lab) {
	older := *l
	older.Binary = releases.Program(t, release03)
	file := filepath.Join(t.TempDir(), "compose.yaml")
	line := "deploy --quiet --wait --resolve-image never --compose-file " + file + " notes"
	write := func(volume string) {
		text := fmt.Sprintf("services: {db: {image: %s, command: busybox sleep 5000, stop_signal: SIGKILL, "+
			"volumes: [%s]}}", images.Postgres, volume)
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("{type: bind, source: ./pgdata, target: /pg, x-mount: volume}")
	expect(t, l, "", line, 0)
	expect(t, l, "", "exec notes_db busybox touch /pg/row", 0)
	write(`"./pgdata:/pg"`)
	expect(t, &older, "", line, 1, "in place of volume notes_pgdata", "upgrade the meshswarm command")
	expect(t, l, "", line, 0)
	expect(t, l, "", "exec notes_db busybox ls /pg", 0, "row")
}
