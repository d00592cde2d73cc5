package deploys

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

// egressFiles returns a Compose file with more keys for its service. The tasks look up a name that is not listed, so no
// query leaves the node.
func egressFiles(keys ...string) string {
	return `version: "3.8"
services:
  web:
    image: ` + images.Tools + `
    command: [sh, -c, "busybox nc refused.test 80; exec sleep 10000"]
    stop_grace_period: 0s
    deploy:
      placement: {constraints: [node.role==worker]}
      update_config: {monitor: 1ms}
    ` + strings.Join(keys, "\n    ") + "\n"
}

// TestEgressListOutlivesDocker: `docker stack deploy` ignores x-egress, and does not remove the list. The test also
// shows refusals from a worker, which need the whole path through the leader.
func TestEgressListOutlivesDocker(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Program(t, "docker", "docker-cli")
	l := lab.NewOn(t, "", 2, 1)
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), lab.Connect(t, l.Socket(1)), images.Tools); err != nil {
		t.Fatal(err)
	}

	const list = "x-egress: [a.test]"
	listed, open := egressFiles(list), egressFiles()
	wantList := func(after, want string) {
		t.Helper()
		got := l.On(t, 1, "service", "inspect", "--format", `{{index .Spec.Labels "meshswarm.egress"}}`, "shop_web")
		got = strings.TrimSpace(got)
		if got != want {
			t.Errorf("after %s, the list is %q, want %q", after, got, want)
		}
	}
	tasks := func() string { return l.On(t, 1, "service", "ps", "-q", "-f", "desired-state=running", "shop_web") }

	expect(t, l, listed, deploy+"--wait shop", 0)
	lab.Eventually(t, 3*time.Minute, "the worker's refusal", func() error {
		if out := l.On(t, 1, "service", "explain", "shop_web"); !strings.Contains(out, "refused.test") {
			return fmt.Errorf("the explanation is:\n%s", out)
		}
		return nil
	})
	expect(t, l, "", "service explain shop_web", 0, "Egress list: a.test", `- "refused.test"`)
	expect(t, l, "", "service explain -f json shop_web", 0, `"Entry":"refused.test"`)

	failing := egressFiles(list, `pre_start: [{command: [busybox, nc, hook.test, "80"]}]`)
	expect(t, l, failing, deploy+"--wait shop", 1, "was refused", "hook.test")

	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(listed), 0o600); err != nil {
		t.Fatal(err)
	}
	out := l.Docker(t, 1, "stack", "deploy", "--resolve-image", "never", "--compose-file", file, "shop")
	if !strings.Contains(out, "keeps its egress list") {
		t.Errorf("docker stack deploy does not warn that the list stays:\n%s", out)
	}
	wantList("docker stack deploy", "a.test")

	expect(t, l, listed, deploy+"--wait shop", 0)
	before := tasks()
	expect(t, l, open, deploy+"--dry-run shop", 0, "a.test → everything")
	expect(t, l, open, deploy+"--wait shop", 0, "removes the egress list")
	wantList("a deploy without it", "")

	expect(t, l, "", "service rollback --detach shop_web", 0)
	wantList("a rollback", "a.test")
	if now := tasks(); now != before {
		t.Errorf("changes of the list have replaced the task %q by %q", before, now)
	}

	expect(t, l, "", "service update --detach --label-rm meshswarm.egress shop_web", 0)
	wantList("--label-rm", "")
}
