package services

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// deployText deploys a Compose file as the stack s, and waits for it.
func deployText(t *testing.T, l *lab.Lab, text string) (string, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return l.Run("-H", l.Socket(1), "deploy", "--wait", "--resolve-image", "never", "-c", file, "s")
}

func hasAll(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
}

// awaitOutput repeats a command, whatever its exit code, until it prints a text.
func awaitOutput(t *testing.T, l *lab.Lab, want string, args ...string) {
	t.Helper()
	lab.Eventually(t, time.Minute, want, func() error {
		if out, _ := l.Run(append([]string{"-H", l.Socket(1)}, args...)...); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// TestJobsOfAStack: a deploy runs no job; a run has its output, its exit code, a time limit, and a problem if it fails.
func TestJobsOfAStack(t *testing.T) {
	l := lab.Shared(t)
	webhook := l.Watch(t, time.Second)
	out, err := deployText(t, l, fmt.Sprintf(`
jobs:
  report:
    image: %[1]s
    command: [sh, -c, 'echo "report $$CODE"; exit $$CODE']
    environment: {CODE: 3}
    triggers: {schedule: [{cron: "0 0 29 2 *", timezone: Australia/Lord_Howe}]}
  slow:
    image: %[1]s
    command: sleep 600
    stop_grace_period: 0s
    triggers: {manual: true}
    x-timeout: 1s
`, images.Tools))
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	awaitOutput(t, l, "-02-2", "stack", "services", "s")
	hasAll(t, l.On(t, 1, "service", "ls"), "NEXT RUN", "Never", "On request")
	if out := l.On(t, 1, "service", "ps", "-q", "s_report", "s_slow") + l.On(t, 1, "status", "--format",
		"{{range .Problems}}{{if eq .Kind \"service\"}}{{.Text}}{{end}}{{end}}"); strings.TrimSpace(out) != "" {
		t.Errorf("tasks or problems after the deploy: %s", out)
	}

	out, err = l.Run("-H", l.Socket(1), "service", "run", "s_report")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 {
		t.Errorf("the run ended with %v, want exit code 3", err)
	}
	hasAll(t, out, "report 3", "job s_report has failed: non-zero exit (3)")
	awaitOutput(t, l, "UTC: non-zero exit (3)", "status")
	webhook.Await(t, "ops", "begun service s_report failed its run of ")

	l.On(t, 1, "service", "update", "--env-add", "CODE=0", "s_report")
	hasAll(t, l.On(t, 1, "service", "run", "s_report"), "report 0")
	hasAll(t, l.On(t, 1, "service", "logs", "s_report"), "report 3", "report 0")
	if out, _ := l.Run("-H", l.Socket(1), "status"); strings.Contains(out, "failed its run") {
		t.Errorf("a problem after a successful run:\n%s", out)
	}

	out, _ = l.Run("-H", l.Socket(1), "service", "run", "s_slow")
	hasAll(t, out, "not finished within its time limit of 1s")

	lab.ExpectProblem(t, health.CodeCronRun, "s_slow")
}

// TestFailingHookCostsNoRequest: the hook of an update takes a while and fails, under load. It gets none of the
// requests, and the old tasks answer all.
func TestFailingHookCostsNoRequest(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.Shared(t)
	file := func(hook string) string {
		return fmt.Sprintf(`
x-safe-deploys: false # it stays paused
services:
  web:
    image: %s
    ports: ["8080:8080"]
    deploy: {replicas: 2, update_config: {monitor: 100ms}}
    pre_start: [{image: %s, command: [sh, -c, %q]}]
`, images.Probe, images.Tools, hook)
	}
	if out, err := deployText(t, l, file("echo migrated")); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	replicas := func() string {
		return l.On(t, 1, "service", "ps", "--quiet", "--filter", "desired-state=running", "s_web")
	}
	before := replicas()

	stop, webhook := lab.StartLoad(t, 8080, "/", 1, 2), l.Watch(t, time.Second)
	for range 2 { // the same file tries again
		out, err := deployText(t, l, file("sleep 1; echo no such column; exit 7"))
		if err == nil {
			t.Errorf("the deploy has succeeded:\n%s", out)
		}
		hasAll(t, out, "failure of pre_start", "s_web.pre_start (failed): task: non-zero exit (7)", "| no such column")
	}
	for _, r := range stop() {
		if r.Err != nil {
			t.Fatalf("a request has failed: %v", r.Err)
		}
	}
	if after := replicas(); after != before {
		t.Errorf("the replicas were\n%s\nand are\n%s", before, after)
	}
	l.AwaitReplicas(t, time.Minute, "s_web", "2/2")
	awaitOutput(t, l, "was not updated", "status")
	webhook.Await(t, "ops", "begun service s_web was not updated")
	awaitOutput(t, l, "or run `meshswarm stack rollback s`", "status")
	l.On(t, 1, "service", "rollback", "s_web")
	if got := strings.Count(l.On(t, 1, "service", "ps", "s_web"), "s_web.pre_start"); got != 3 || replicas() != before {
		t.Errorf("%d hooks have run, want 3, or the rollback has replaced tasks", got)
	}
}

// TestHooksInTheTask: post_start and pre_stop run in the task's container, and their failures are named.
func TestHooksInTheTask(t *testing.T) {
	l := lab.Shared(t)
	l.Deploy(t, "--name", "app", "--update-monitor", "100ms", "--restart-condition", "none",
		"--label", "meshswarm.post_start=sh -c 'echo post_start >/tmp/log'",
		"--label", "meshswarm.pre_stop=sh -c 'echo pre_stop >>/tmp/log; echo too bad; exit 4'",
		images.Tools, "sh", "-c", `trap 'echo $(busybox cat /tmp/log) signal; exit' TERM; while :; do sleep 0.1; done`)
	out, err := l.Run("-H", l.Socket(1), "service", "update", "--label-add",
		"meshswarm.post_start=sh -c 'echo no luck; exit 5'", "app")
	if err == nil {
		t.Error("the update has succeeded")
	}
	hasAll(t, out, "post_start failed: sh: exit code 5: no luck")
	hasAll(t, l.On(t, 1, "service", "logs", "app"), "post_start pre_stop signal")
	awaitOutput(t, l, "even though its pre_stop failed: sh: exit code 4: too bad", "status")

	lab.ExpectProblem(t, health.CodeTasksMissing, "app")
	lab.ExpectProblem(t, health.CodeUpdate, "app")
	lab.ExpectProblem(t, health.CodePreStop, "app")
}
