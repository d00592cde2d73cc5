package commands

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const stackFile = `version: "3.8"
services:
  web:
    image: meshswarm-example/web:1
    depends_on: [redis]
    ports: ["8080:8080"]
    configs: [{source: motd, target: /motd}]
    deploy: {replicas: 2, update_config: {parallelism: 2, monitor: 1ms}}
  redis:
    image: meshswarm-example/redis:1
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 1ms}}
  once:
    image: meshswarm-example/probe:1
    command: ["/probe", "fail", "0"]
    volumes: ["data:/data:ro"]
    deploy: {restart_policy: {condition: on-failure}, update_config: {monitor: 1ms}}
configs:
  motd: {file: ./motd}
volumes:
  data: {name: VOLUME}
`

// TestStack deploys a stack with real containers, continues with the docker command, changes a config, adds a service
// that fails, and removes everything.
func TestStack(t *testing.T) {
	volume, engine := fmt.Sprint("meshswarm-test-stack-", os.Getpid()), lab.EngineHost(t)
	t.Cleanup(func() {
		lab.Eventually(t, time.Minute, "the removal of the volume", func() error { // containers go after their tasks
			out, err := lab.Command("docker", []string{"DOCKER_HOST=" + engine}, "volume", "rm", "--force", volume)
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	})
	l := lab.Shared(t)
	dir := t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("motd", "hello")
	file := write("compose.yaml", strings.ReplaceAll(stackFile, "VOLUME", volume))
	deploy := func(args ...string) string {
		t.Helper()
		return l.On(t, 1, append([]string{"deploy", "--compose-file", file, "--resolve-image", "never"},
			append(args, "shop")...)...)
	}
	tasks := func() string {
		t.Helper()
		return l.Docker(t, 1, "service", "ps", "shop_web", "shop_redis", "--filter", "desired-state=running", "--quiet",
			"--no-trunc")
	}

	out := deploy("--wait")
	if strings.Index(out, "Creating service shop_redis") > strings.Index(out, "Creating service shop_web") ||
		!strings.Contains(out, "converged") {
		t.Errorf("redis does not come before web, or they do not converge:\n%s", out)
	}
	lab.AnswerOf(t, "http://127.0.0.2:8080/")
	nodes := strings.Fields(l.Docker(t, 1, "service", "ps", "shop_redis", "shop_once", "--format", "{{.Node}}"))
	if len(nodes) != 2 || nodes[0] != nodes[1] {
		t.Errorf("services that share a volume are on nodes %v", nodes)
	}
	out = l.Docker(t, 1, "stack", "services", "shop", "--format", "{{.Name}} {{.Ports}}")
	if !strings.Contains(out, "shop_web *:8080->8080/tcp") {
		t.Errorf("docker stack services:\n%s", out)
	}

	// The docker command deploys the same file, without the labels of the stack's defaults. The next deploy brings them
	// back. No task restarts, and afterwards there is nothing to change.
	before := tasks()
	l.Docker(t, 1, "stack", "deploy", "--compose-file", file, "--resolve-image", "never", "shop")
	deploy("--wait")
	if out := deploy("--dry-run"); !strings.Contains(out, "Stack shop: 5 to keep. Nothing was changed.") {
		t.Errorf("after docker stack deploy of the same file:\n%s", out)
	}
	if after := tasks(); after != before || strings.Count(after, "\n") != 3 {
		t.Errorf("tasks were replaced:\n%s\n%s", before, after)
	}

	// A changed config gets a new name, and only the service that uses it gets new tasks.
	write("motd", "good evening")
	out = deploy("--wait")
	if !strings.Contains(out, "Creating config shop_motd-") || !strings.Contains(out, "Updating service shop_web") ||
		strings.Contains(out, "Updating service shop_redis") {
		t.Errorf("a changed config:\n%s", out)
	}
	write("motd", "good night")
	deploy("--wait")
	if out := l.Docker(t, 1, "config", "ls", "--format", "{{.Name}}"); strings.Count(out, "shop_motd") != 3 {
		t.Errorf("want the versions of all deploys in the history:\n%s", out)
	}

	// The error for a failing service contains its last output.
	bad := write("bad.yaml",
		"services: {bad: {image: "+images.Probe+", command: [/probe, fail, \"3\"], "+
			"deploy: {restart_policy: {condition: none}}}}\n")
	out, err := l.Run("--host", l.Socket(1), "deploy", "-c", file, "-c", bad, "--wait", "shop")
	if err == nil || !strings.Contains(out, "| failing as asked") || !strings.Contains(out, "Undone: shop_bad") {
		t.Errorf("a service that fails: %v\n%s", err, out)
	}

	// A stack that has opted out keeps it until it is pruned.
	unsafe := write("unsafe.yaml", "x-safe-deploys: false\n")
	out, err = l.Run("--host", l.Socket(1), "deploy", "-c", file, "-c", bad, "-c", unsafe, "--wait", "shop")
	if err == nil || !strings.Contains(out, "The deploy is not undone") {
		t.Errorf("without x-safe-deploys: %v\n%s", err, out)
	}
	if out := deploy("--prune", "--wait"); !strings.Contains(out, "Removing service shop_bad") {
		t.Errorf("--prune:\n%s", out)
	}

	// The stack can be deployed again immediately after its removal.
	l.On(t, 1, "stack", "rm", "shop")
	deploy("--detach")
	out = l.On(t, 1, "stack", "rm", "--detach=false", "shop")
	if !strings.Contains(out, "Removing network shop_default") {
		t.Errorf("stack rm:\n%s", out)
	}
	out = l.Docker(t, 1, "network", "ls", "--filter", "label=com.docker.stack.namespace=shop", "--quiet")
	if out != "" {
		t.Errorf("networks are left: %s", out)
	}
}
