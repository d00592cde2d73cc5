package trust

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// useSecrets creates a service with a secret and a config, which keeps both after the crash of a node, in a new task,
// and through a rotation. It returns their contents. The service stays.
func useSecrets(t *testing.T, l *lab.Lab) map[string][]byte {
	t.Helper()
	contents, dir := map[string][]byte{}, t.TempDir()
	file := func(name string) string {
		contents[name] = []byte(state.NewID())
		path := filepath.Join(dir, strings.ReplaceAll(name, " ", "-"))
		if err := os.WriteFile(path, contents[name], 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	// sees waits until both replicas have the content.
	sees := func(path, name string) {
		t.Helper()
		lab.Eventually(t, time.Minute, "tasks see "+name, func() error {
			out, err := l.Run("-H", l.Socket(1), "service", "ps", "vault", "--filter", "desired-state=running",
				"--no-trunc", "--format", "{{.Name}}.{{.ID}}")
			tasks := strings.Fields(out)
			if err != nil || len(tasks) != 2 {
				return fmt.Errorf("%d tasks, %w", len(tasks), lab.ErrOr(err))
			}
			for _, task := range tasks {
				out, err := lab.Command("docker", []string{"DOCKER_HOST=" + l.Engine}, "cp", task+":"+path, "-")
				if err != nil || !strings.Contains(out, string(contents[name])) {
					return fmt.Errorf("%s: %s has another content, or none (%w)", task, path, lab.ErrOr(err))
				}
			}
			return nil
		})
	}
	l.On(t, 1, "secret", "create", "pw", file("a secret"))
	l.On(t, 1, "config", "create", "conf", file("a config"))
	l.Deploy(t, "--name", "vault", "--replicas", "2", "--restart-delay", "0s", "--update-monitor", "100ms",
		"--update-parallelism", "0",
		"--secret", "source=pw,uid=1234,mode=0400", "--config", "source=conf,target=/etc/vault/conf", "--user", "1234",
		images.Probe)
	sees("/run/secrets/pw", "a secret")
	sees("/etc/vault/conf", "a config")

	l.Control(t, "kill", "node2")
	l.Control(t, "start", "node2")
	l.OnEngine(t, "kill", l.AnyTask(t, "vault"))
	l.AwaitReplicas(t, time.Minute, "vault", "2/2")
	sees("/run/secrets/pw", "a secret")

	l.On(t, 1, "secret", "rotate", "--quiet", "pw", file("the next secret"))
	sees("/run/secrets/pw", "the next secret")
	return contents
}

// removeAndWait removes a service, and waits until the engine has none of its secrets and configs.
func removeAndWait(t *testing.T, l *lab.Lab, service string) {
	t.Helper()
	task := l.AnyTask(t, service)
	volumes := func() string {
		return strings.TrimSpace(l.OnEngine(t, "volume", "ls", "-q",
			"--filter", "label=meshswarm.task="+task[strings.LastIndexByte(task, '.')+1:]))
	}
	if volumes() == "" {
		t.Errorf("%s has no volume in memory", task)
	}
	l.On(t, 1, "service", "rm", service)
	lab.Eventually(t, time.Minute, "the end of "+service, func() error {
		if v := volumes(); v != "" {
			return fmt.Errorf("volume %s is still there", v)
		}
		return nil
	})
}
