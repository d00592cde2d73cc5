package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// ordered has a database that is slow to start, and an application that calls it once at its start, and once more a
// while after its stop signal. Both write to the file log in the directory LOGS.
const ordered = `
x-task: &task
  image: ` + images.Postgres + `
  volumes: ["LOGS:/logs"]
  deploy: {update_config: {monitor: 100ms}}
services:
  db:
    <<: *task
    command:
      - sh
      - -c
      - |
        trap 'echo db stops >>/logs/log; exit' TERM
        busybox sleep 8
        echo db serves >>/logs/log
        echo hello >/tmp/index.html
        busybox httpd -f -h /tmp -p 8080 &
        wait
    healthcheck: {test: [CMD, busybox, wget, -qO-, "http://127.0.0.1:8080"], interval: 500ms, start_period: 1m}
  web:
    <<: *task
    restart: on-failure:2
    depends_on: {db: {condition: service_healthy}}
    command:
      - sh
      - -c
      - |
        call() { echo "$$1 call: $$(busybox wget -qO- http://db:8080 2>&1)" | busybox tee -a /logs/log; }
        trap 'busybox sleep 3; call last; exit' TERM
        call first | busybox grep hello || exit 1
        busybox sleep 1d &
        wait
`

// TestOrder: depends_on holds through `down` and `up`, a power cut and `stack rm`.
func TestOrder(t *testing.T) {
	skiptest.NotInCI(t)
	const starts, stops = "db serves\nfirst call: hello\n", "last call: hello\ndb stops\n"

	n := lab.NewSoleNode(t, &lab.Lab{Binary: lab.Binary(t)})
	n.Up(t, "--listen-addr", "127.0.0.83", "--runtime", "builtin")
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), lab.Connect(t, n.Host), images.Postgres); err != nil {
		t.Fatal(err)
	}

	logs, file := t.TempDir(), filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(strings.Replace(ordered, "LOGS", logs, 1)), 0o600); err != nil {
		t.Fatal(err)
	}

	var want string
	expect := func(step, lines string) {
		t.Helper()
		want += lines

		var got []byte
		lab.Eventually(t, 2*time.Minute, "the log after "+step, func() error {
			got, _ = os.ReadFile(filepath.Join(logs, "log")) // the first task creates it
			if strings.Count(string(got), "\n") < strings.Count(want, "\n") {
				return fmt.Errorf("it has only:\n%s", got)
			}
			return nil
		})
		if string(got) != want {
			t.Fatalf("after %s, the log is:\n%s\nwant:\n%s", step, got, want)
		}
	}
	expectStart := func(step string) {
		t.Helper()
		expect(step, starts)

		lab.Eventually(t, time.Minute, "a running task after "+step, func() error {
			out := n.Do(t, "service", "ps", "--format", "{{.DesiredState}} {{.CurrentState}}", "shop_web")
			if !strings.Contains(out, "Running Running") {
				return fmt.Errorf("the tasks are:\n%s", out)
			}
			return nil
		})
	}

	n.Do(t, "deploy", "--wait", "-c", file, "shop")
	expectStart("the deploy")

	n.Do(t, "down")
	expect("down", stops)
	n.Up(t)
	expectStart("up")

	n.End(t, syscall.SIGKILL)
	killContainers(t, n.Dir)
	n.Up(t)
	expectStart("a power cut")

	n.Do(t, "stack", "rm", "shop")
	expect("stack rm", stops)

	n.Do(t, "deploy", "--wait", "-c", file, "shop")
	expectStart("another deploy")
	n.Do(t, "service", "rm", "shop_web") // as far as an interrupted command gets
	n.Do(t, "stack", "rm", "shop")
	expect("a repeated stack rm", stops)
}
