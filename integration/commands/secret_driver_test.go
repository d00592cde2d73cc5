package commands

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/secrets/secretdriver"
	"github.com/meshswarm/meshswarm/secrets/secretdriver/secretdrivertest"
)

// TestSecretDriver: a plugin provides a secret's value, separately for each task, and the swarm does not store it. The
// test uses the docker command.
func TestSecretDriver(t *testing.T) {
	l := lab.Shared(t)
	l.Docker(t, 1, "secret", "create", "--driver", "vault", "--label", "path=db/pw", "pw")
	out := l.Docker(t, 1, "secret", "ls", "--format", "{{.Name}} {{.Driver}}")
	if strings.TrimSpace(out) != "pw vault" {
		t.Errorf("secret ls: %s", out)
	}
	l.Docker(t, 1, "service", "create", "--detach", "--name", "web", "--mode", "global", "--secret", "pw", images.Probe)
	lab.Eventually(t, time.Minute, "the reason why the tasks wait", func() error {
		out := l.Docker(t, 1, "service", "ps", "--no-trunc", "web")
		if strings.Count(out, "there is no such plugin on this manager") != 2 {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	secretdrivertest.Serve(t, filepath.Join(l.Dir, "node1", "data", "plugins", "vault.sock"), "secretprovider",
		func(r secretdriver.Request) (int, any) {
			return 200, map[string][]byte{"Value": []byte(r.SecretLabels["path"] + " for " + r.TaskID)}
		})
	l.AwaitReplicas(t, time.Minute, "web", "2/2")
	for _, node := range []string{"node1", "node2"} {
		task := l.TaskOn(t, "web", node)
		want := "db/pw for " + task[strings.LastIndexByte(task, '.')+1:]
		if out := l.OnEngine(t, "cp", task+":/run/secrets/pw", "-"); !strings.Contains(out, want) {
			t.Errorf("%s does not have %q: %q", task, want, out)
		}
	}
}
