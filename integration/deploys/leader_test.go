package deploys

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const (
	versionsOf = "service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Env}} "
	outcomesOf = "stack history --format {{.Number}}:{{.Outcome}}:{{.Notes}} "
)

// shows waits until a command prints a text.
func shows(t *testing.T, l *lab.Lab, line, text string) {
	t.Helper()
	lab.Eventually(t, 2*time.Minute, fmt.Sprintf("%q in %s", text, line), func() error {
		if out, _ := try(t, l, "", strings.Fields(line)...); !strings.Contains(out, text) {
			return fmt.Errorf("it prints:\n%s", out)
		}
		return nil
	})
}

// migrating is a stack whose hook notes its beginning and its end in a volume. The hook of version 2 does not end
// before the test allows it, with the help of a service that deploys leave alone.
type migrating struct {
	*lab.Lab
	name string
}

func newMigrating(t *testing.T, l *lab.Lab, name string) migrating {
	t.Helper()
	m := migrating{l, name}
	expect(t, l, m.file(1), deploy+"--quiet --wait "+name, 0)
	return m
}

func (m migrating) file(version int) string {
	return fmt.Sprintf(`
x-app: &app
  image: %s
  command: busybox sleep 5000
  stop_signal: SIGKILL
  environment: {VERSION: "%[2]d"}
x-service: &service
  <<: *app
  deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==node1]}}
services:
  web:
    <<: *service
    volumes: [data:/data]
    pre_start:
      - command:
          - sh
          - -c
          - echo begin %[2]d >>/data/log;
            while [ %[2]d = 2 ] && [ ! -e /data/proceed ]; do busybox sleep 0.2; done;
            echo end %[2]d >>/data/log
  worker: *service
  reader: {<<: *service, environment: {}, volumes: [data:/data]}
jobs:
  cleanup: {<<: *app, triggers: {manual: true}}
volumes: {data: }
`, images.Postgres, version)
}

// command returns a deploy of a version.
func (m migrating) command(t *testing.T, version int, flags ...string) *exec.Cmd {
	t.Helper()
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(m.file(version)), 0o644); err != nil {
		t.Fatal(err)
	}
	args := append([]string{"-H", m.Socket(1), "deploy", "--resolve-image", "never", "--compose-file", file}, flags...)
	return exec.CommandContext(t.Context(), m.Binary, append(args, m.name)...)
}

func (m migrating) awaitLog(t *testing.T, text string) {
	t.Helper()
	shows(t, m.Lab, "exec "+m.name+"_reader cat /data/log", text)
}

func (m migrating) allowHookToEnd(t *testing.T) {
	t.Helper()
	expect(t, m.Lab, "", "exec "+m.name+"_reader busybox touch /data/proceed", 0)
}

func (m migrating) checkVersion(t *testing.T, version int) {
	t.Helper()
	for _, service := range []string{"web", "worker", "cleanup"} {
		expect(t, m.Lab, "", versionsOf+m.name+"_"+service, 0, fmt.Sprint("VERSION=", version))
	}
}

// testKilledCommand: the leader finishes a deploy whose command is killed during a migration.
func testKilledCommand(t *testing.T, l *lab.Lab) {
	m := newMigrating(t, l, "killed")
	cmd := m.command(t, 2, "--wait")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	m.awaitLog(t, "begin 2\n")
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // it reports the signal
	expect(t, l, "", versionsOf+"killed_worker killed_cleanup", 0, "VERSION=1", "VERSION=1")
	m.allowHookToEnd(t)
	shows(t, l, outcomesOf+m.name, "2:succeeded:current")
	m.checkVersion(t, 2)
	m.awaitLog(t, "begin 1\nend 1\nbegin 2\nend 2\n")
}

// testFirstDeploysAtOnce: several commands that create the same stack at the same moment all succeed.
func testFirstDeploysAtOnce(t *testing.T, l *lab.Lab) {
	file := fmt.Sprintf(`
services:
  app: {image: %s, command: busybox sleep 5000, stop_signal: SIGKILL, configs: [settings]}
configs: {settings: {content: text}}
`, images.Postgres)
	commands := scenarios{}
	for i := range 4 {
		commands[fmt.Sprint(i)] = func(t *testing.T, l *lab.Lab) { expect(t, l, file, deploy+"--wait twins", 0) }
	}
	commands.run(t, l)
}

// testQuickDeploys: a second deploy waits for the hook of the first, and then supersedes it.
func testQuickDeploys(t *testing.T, l *lab.Lab) {
	m := newMigrating(t, l, "quick")
	var out strings.Builder
	older := m.command(t, 2, "--wait")
	older.Stdout, older.Stderr = &out, &out
	if err := older.Start(); err != nil {
		t.Fatal(err)
	}
	m.awaitLog(t, "begin 2\n")
	expect(t, l, m.file(3), deploy+"--detach quick", 0, "Deploy 3 goes on in the background")
	m.allowHookToEnd(t)
	if err := older.Wait(); err == nil || !strings.Contains(out.String(), "superseded by deploy 3") {
		t.Errorf("the older command has ended with %v:\n%s", err, &out)
	}
	shows(t, l, outcomesOf+m.name, "3:succeeded:current\n2:superseded")
	m.checkVersion(t, 3)
	m.awaitLog(t, "begin 1\nend 1\nbegin 2\nend 2\nbegin 3\nend 3\n")
}

// onTerminal starts a command on a terminal. wait returns its output and exit code.
func onTerminal(t *testing.T, cmd *exec.Cmd) (keyboard io.Writer, wait func() (string, int)) {
	t.Helper()
	terminal, err := pty.StartWithSize(cmd, &pty.Winsize{Rows: 40, Cols: 200})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { terminal.Close() })
	screen := make(chan []byte, 1)
	go func() {
		out, _ := io.ReadAll(terminal) // it fails when the command has ended
		screen <- out
	}()
	return terminal, func() (string, int) {
		_ = cmd.Wait() // the exit code says enough
		return string(<-screen), cmd.ProcessState.ExitCode()
	}
}

// testTerminal: on a terminal, Ctrl-C only stops watching, and the unknown outcome is no success.
func testTerminal(t *testing.T, l *lab.Lab) {
	m := newMigrating(t, l, "terminal")
	keyboard, wait := onTerminal(t, m.command(t, 2))
	m.awaitLog(t, "begin 2\n")
	if _, err := io.WriteString(keyboard, "\x03"); err != nil {
		t.Fatal(err)
	}
	if out, code := wait(); code != 1 || !strings.Contains(out, "Deploy 2 goes on in the background") {
		t.Errorf("exit code %d after Ctrl-C:\n%s", code, out)
	}
	m.allowHookToEnd(t)
	shows(t, l, outcomesOf+m.name, "2:succeeded:current")
	m.checkVersion(t, 2)

	_, wait = onTerminal(t, m.command(t, 3))
	if out, code := wait(); code != 0 {
		t.Errorf("exit code %d:\n%s", code, out)
	}
	expect(t, l, "", outcomesOf+m.name, 0, "3:succeeded:current")
}

// testUndone: a version that answers 500 gets no request, and the worker beside it returns to its old spec.
func testUndone(t *testing.T, l *lab.Lab) {
	file := func(version int, broken string) string {
		return fmt.Sprintf(`
x-app: &app
  image: %s
  healthcheck: {disable: true}
  stop_grace_period: 3s
services:
  web:
    <<: *app
    environment: {REDIS: "", BROKEN: %q}
    x-web: undone.test:8080
    deploy: {update_config: {monitor: 100ms}, labels: {meshswarm.update.timeout: 10s}}
  worker:
    <<: *app
    environment: {REDIS: "", VERSION: "%d"}
    deploy: {update_config: {monitor: 100ms}}
`, images.Web, broken, version)
	}
	expect(t, l, file(1, ""), deploy+"--quiet --wait undone", 0)
	underLoad(t, l, "undone.test", func() {
		t.Log(expect(t, l, file(2, "error"), deploy+"--quiet --wait undone", 1, "500 Internal Server Error",
			"Its last lines:", "Undone: ", "undone_worker"))
	})
	expect(t, l, "", versionsOf+"undone_worker", 0, "VERSION=1")
	expect(t, l, "", outcomesOf+"undone", 0, "2:failed:undone", "1:succeeded:current")
	shows(t, l, "status", "stack history undone")
	expect(t, l, "", "stack rollback --dry-run undone 2", 0, "warning: deploy 2 has failed")

	lab.ExpectProblem(t, health.CodeDeployFailed)
	lab.ExpectProblem(t, health.CodeUpdate, "undone_web")
	lab.ExpectProblem(t, health.CodeTaskFailed, "undone_web")
}

// testFailsUnwatched: a service that fails for good fails its deploy, although no command waits.
func testFailsUnwatched(t *testing.T, l *lab.Lab) {
	file := fmt.Sprintf(`
services:
  web: {image: %s, command: busybox sleep 5000, stop_signal: SIGKILL, deploy: {update_config: {monitor: 100ms}}}
`, images.Postgres)
	expect(t, l, file, deploy+"--quiet --wait unwatched", 0)
	file += fmt.Sprintf("  once: {image: %s, command: busybox false, restart: \"no\"}\n", images.Postgres)
	expect(t, l, file, deploy+"--detach unwatched", 0)
	shows(t, l, outcomesOf+"unwatched", "2:failed")
	shows(t, l, outcomesOf+"unwatched", "1:succeeded:current")

	lab.ExpectProblem(t, health.CodeDeployFailed)
	lab.ExpectProblem(t, health.CodeTasksMissing, "unwatched_once")
}
