package deploys

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// logging is a stack on node2 whose version writes a line to each stream.
func logging(version int, extra string) string {
	return fmt.Sprintf(`
services:
  web:
    image: %s
    command: [sh, -c, "echo serving %[2]d.; echo request failed in %[2]d. >&2; exec busybox sleep 1d"]
    network_mode: none
    stop_signal: SIGKILL
    deploy:
      placement: {constraints: [node.hostname==node2]}
      update_config: {monitor: 10ms, order: stop-first}
    %s
`, images.Tools, version, extra)
}

// TestLogsOutliveTasks finds a line from ten deploys ago after a crash loop, a reboot and the removal of its stack.
func TestLogsOutliveTasks(t *testing.T) {
	l := lab.New(t, 2, 1)
	lines := func(line, want string) {
		t.Helper()
		lab.Eventually(t, time.Minute, line, func() error {
			out, code := try(t, l, "", strings.Fields(line)...)
			if code != 0 || !regexp.MustCompile(`\A`+want+`\z`).MatchString(out) {
				return fmt.Errorf("exit code %d, and not %s:\n%s", code, want, out)
			}
			return nil
		})
	}
	expect(t, l, "", "swarm update --task-history-limit 2", 0)
	expect(t, l, logging(1, ""), deploy+"--detach shop_eu", 0)
	expect(t, l, logging(1, "pre_start: [{command: [sh, -c, echo migrated]}]"), deploy+"--quiet --wait shop", 0)
	for version := 2; version <= 11; version++ {
		expect(t, l, logging(version, ""), deploy+"--quiet --wait shop", 0)
	}
	l.On(t, 1, "service", "update", "--detach", "--restart-delay", "0s", "--update-failure-action", "continue",
		"--args", "sh -c 'echo crash >&2; exit 1'", "shop_web")
	lines("logs --raw --grep crash shop", `(crash\n){4,}`)
	if out := expect(t, l, "", "service logs shop_web", 0); strings.Contains(out, "serving") {
		t.Fatalf("the history still has a version that worked:\n%s", out)
	}

	ofSwarm := l.SwarmFilter(t)
	l.Control(t, "kill", "node2")
	for id := range strings.FieldsSeq(l.OnEngine(t, "ps", "--quiet", "--filter", ofSwarm)) {
		_, _ = lab.Command("docker", []string{"DOCKER_HOST=" + l.Engine}, "kill", id) // it may have crashed meanwhile
	}
	l.Control(t, "start", "node2")

	const first = `[-0-9]+ [:.0-9]+ shop_web\.1\.\w+@node2#1    \| request failed in 1\.\n`
	lines("logs shop --since yesterday --deploy 1 --grep failed", first)
	lines("logs shop --no-task-ids --deploy 1 --tail 9", `shop_web.pre_start@node2#1    \| migrated\n(.* 1\.\n){2}`)
	lines("logs --raw --grep serving shop_eu", `(serving 1\.\n){2}`)
	lines("logs --raw --grep serving --tail 2 shop_web shop_eu_web", `serving 11\.\nserving 1\.\n`)
	expect(t, l, "", "logs web", 1, "this project has several stacks") // both were deployed from this directory
	var served string
	for version := 1; version <= 11; version++ {
		served += fmt.Sprintf(`serving %d\.\n`, version)
	}
	expect(t, l, "", "stack rm shop", 0)
	lines("logs --raw --grep serving shop", served)
	lines("logs --raw --grep serving shop_web", served)
	expect(t, l, logging(12, ""), deploy+"--quiet --wait shop", 0)
	lines("logs --raw --grep serving --deploy 1 shop", `serving 12\.\n`)

	l.Control(t, "kill", "node2")
	expect(t, l, "", "node rm --force node2", 0)
	lines("logs shop_eu", `warning: some logs may be missing: a node was removed\n`)

	lab.ExpectProblem(t, health.CodeTasksMissing, "shop_web", "shop_eu_web") // their node is gone
}
