package deploys

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// pausable has services that write their starts and stops to one file. The web server is slow to stop.
const pausable = `
x-app: &app
  image: ` + images.Postgres + `
  volumes: [data:/data]
  restart: "no"
  deploy: {update_config: {monitor: 100ms}}
services:
  db:
    <<: *app
    command: [sh, -c, "trap 'echo -db >>/data/log; exit' TERM; busybox sleep 1d & echo db >>/data/log; >/tmp/up; wait"]
    healthcheck: {test: [CMD, cat, /tmp/up], interval: 200ms, start_period: 1m}
    x-copies: {every: 1h}
  migrate:
    <<: *app
    command: [sh, -c, "echo migrate >>/data/log"]
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *app
    command: [sh, -c, "trap 'busybox sleep 1; echo -web >>/data/log; exit' TERM; echo web >>/data/log;
      echo . >>/unnamed/starts; busybox httpd -f -p 8080 & wait"]
    volumes: [data:/data, /unnamed]
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-web: paused.test:8080
  report:
    image: ` + images.Postgres + `
    profiles: [tools]
    command: [cat, /run/secrets/title, /data/log]
    volumes: [data:/data]
    secrets: [title]
    networks: [default, tools]
    depends_on: [db]
networks: {tools: }
secrets: {title: {file: ./title}}
volumes: {data: }
`

// ofReport matches what only the command of the service report needs. Its secret has changed since the deploy.
var ofReport = regexp.MustCompile(`paused_(report|title-|tools)`)

// testStopAndStart also runs a service of an inactive profile.
func testStopAndStart(t *testing.T, l *lab.Lab) {
	dir := t.TempDir()
	file := filepath.Join(dir, "compose.yaml")
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("compose.yaml", pausable)
	write("title", "untitled")
	expect(t, l, "", "run -c "+file+" paused_report", 1, "depends on db, which is not deployed", "--no-deps")
	expect(t, l, "", "deploy --wait -c "+file+" paused", 0)
	expect(t, l, "", "stack stop paused", 0, "paused_db: stopped", "Stack paused is stopped")
	expect(t, l, "", "stack ls", 0, "STATE", "\npaused ", "stopped")
	expect(t, l, "", "stack ps paused", 0, "stack paused is stopped")
	expect(t, l, "", "exec paused_db true", 1, "meshswarm stack start paused")
	expect(t, l, "", "scale paused_web=1", 0, "gets no tasks until")
	if status := siteStatus(t, l, "paused.test"); status != http.StatusServiceUnavailable {
		t.Errorf("the site of the stopped stack answers %d", status)
	}
	if out, _ := try(t, l, "", "status"); strings.Contains(out, "service paused_") ||
		!strings.Contains(out, "0/1 (stopped)") {
		t.Errorf("status:\n%s", out)
	}
	const firstLife = "db\nmigrate\nweb\n-web\n-db\n"
	lab.Eventually(t, time.Minute, "the final snapshot", func() error {
		out, _ := try(t, l, "", "volume", "export", "--snapshot", "newest", "--path", "log", "paused_data")
		if !strings.Contains(out, firstLife) {
			return errors.New(out)
		}
		return nil
	})

	write("title", "log:\n")
	expect(t, l, "", "run -c "+file+" paused_report", 0, "log:\n"+firstLife)
	for _, kind := range []string{"service", "secret", "network"} {
		if out := expect(t, l, "", kind+" ls", 0); ofReport.MatchString(out) {
			t.Errorf("the command has left a %s behind:\n%s", kind, out)
		}
	}

	expect(t, l, "", "stack start paused", 0, "paused_migrate: has completed", "Stack paused is running")
	expect(t, l, "", "exec paused_web cat /data/log /unnamed/starts", 0, firstLife+"db\nweb\n.\n.\n")
	if out := expect(t, l, "", "stack history paused", 0, "\n1 "); strings.Contains(out, "\n2 ") {
		t.Errorf("the history has grown:\n%s", out)
	}
	expect(t, l, "", "stack rm paused", 0)
}

// siteStatus returns the status of a site's answer, which must not wait for a task.
func siteStatus(t *testing.T, l *lab.Lab, host string) int {
	t.Helper()
	_, secure := l.SiteCA(t)
	client := http.Client{Transport: lab.SiteTransport(2, secure, false), Timeout: 20 * time.Second}
	defer client.CloseIdleConnections()
	answer, err := client.Get("https://" + host + ":" + lab.HTTPSPort)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	return answer.StatusCode
}
