package volumes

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

// Each task ends a second after its /data/conf has a typo.
const repairedStack = `
x-app: &app
  image: %s
  entrypoint: [sh, -c, 'until [ "$$(cat /data/conf)" = typo ]; do sleep 1; done; sleep 1; exit 1']
  init: true
  restart: always
services:
  copied:
    <<: *app
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.role==worker]}}
    x-copies: {every: 1h}
  unnamed:
    <<: *app
    volumes: [/data]
    deploy: {placement: {constraints: [node.role==worker]}}
  global:
    <<: *app
    volumes: ["own:/data"]
    deploy: {mode: global}
volumes: {data: , own: }
`

// TestCopyWhileNoTaskRuns: `cp` finds the node with a service's volume in a crash loop and in a stopped stack.
//
//test:tags own-engine
func TestCopyWhileNoTaskRuns(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOn(t, "", 3, 1) // each node needs volumes of its own
	l.LoadArchive(t, lab.EngineHost(t), images.Tools)
	dir, shows := t.TempDir(), showing(t, l)
	file := func(name, content string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	expect := func(replica, want string) {
		t.Helper()
		l.On(t, 1, "cp", replica+":/data/conf", file("back", ""))
		if got, err := os.ReadFile(filepath.Join(dir, "back")); string(got) != want {
			t.Errorf("%s has %q, want %q (%v)", replica, got, want, err)
		}
	}
	l.On(t, 1, "deploy", "--wait", "-c", file("compose.yaml", fmt.Sprintf(repairedStack, images.Tools)), "shop")
	replicas := []string{"shop_copied", "shop_unnamed", "shop_global.node3"}
	for _, replica := range replicas {
		l.On(t, 1, "cp", file("conf", "typo"), replica+":/data/")
	}
	for _, replica := range replicas {
		service, _, _ := strings.Cut(replica, ".")
		shows("non-zero exit", "service", "ps", service)
		out, err := l.Run("-H", l.Socket(1), "cp", file("conf", "good"), replica+":/etc/")
		if err == nil || !strings.Contains(out, "a copy to /etc/conf would be lost") {
			t.Errorf("a copy to the image's files of %s: %v\n%s", replica, err, out)
		}
		expect(replica, "typo")
		l.On(t, 1, "cp", file("conf", "good"), replica+":/data/")
	}
	for _, replica := range replicas {
		shows("good", "exec", replica, "cat", "/data/conf")
	}

	l.On(t, 1, "stack", "stop", "shop")
	for _, replica := range replicas {
		expect(replica, "good")
		l.On(t, 1, "cp", file("conf", "better"), replica+":/data/conf")
	}
	lab.Eventually(t, time.Minute, "a snapshot with the copied file", func() error {
		out, err := l.Run("-H", l.Socket(1), "volume", "export", "--snapshot", "newest", "shop_data")
		if !strings.Contains(out, "better") {
			return fmt.Errorf("%q: %v", out, err)
		}
		return nil
	})
	l.On(t, 1, "stack", "start", "shop")
	for _, replica := range replicas {
		shows("better", "exec", replica, "cat", "/data/conf")
	}
	if tasks := l.On(t, 1, "stack", "ps", "shop"); strings.Contains(tasks, ".run") {
		t.Errorf("a task of cp is left:\n%s", tasks)
	}

	lab.ExpectProblem(t, health.CodeTaskFailed) // the typo
	lab.ExpectProblem(t, health.CodeDeployFailed)
}
