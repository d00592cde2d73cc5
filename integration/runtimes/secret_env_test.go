package runtimes

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// postgresWithPassword takes its password from a variable alone, and asks each client for it.
const postgresWithPassword = `services:
  db:
    image: meshswarm-test/runtimes-password:1
    user: postgres
    secrets: [{source: password, x-env: PGPASSWORD}]
    tmpfs: ["/data:mode=1777"]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1ms}}
    command:
      - sh
      - -ec
      - echo "$$PGPASSWORD" >/data/first; initdb -D /data/db --auth scram-sha-256 --pwfile /data/first --no-locale
        --no-sync; exec postgres -D /data/db -c unix_socket_directories= -c shared_buffers=8MB
    healthcheck: {test: "psql -h 127.0.0.1 -wc 'select 1'", interval: 1s, timeout: 1m, retries: 300}
secrets:
  password: {file: password}
`

// TestSecretsAsVariables gives secrets to an image without a shell and to PostgreSQL, on each runtime. Their values are
// in no file of the node or its engine.
func TestSecretsAsVariables(t *testing.T) {
	lab.AsRoot(t, "compare nodes of several accounts")
	archive := secretImages(t)
	everyRuntime := !testing.Short() && !skiptest.Once() // PostgreSQL takes most of the time
	for i, k := range strings.Split(*kinds, ",") {
		if kind(k) == plain && !skiptest.Thorough() { // for this, it is the same as gvisor
			continue
		}
		n := startNode(t, kind(k), i+1, archive)
		t.Run(k, func(t *testing.T) {
			t.Parallel()
			marker := rand.Text()
			n.withoutShell(t, marker)
			if everyRuntime || n.kind == emulated {
				n.withPostgres(t, marker)
			}
			n.checkNowhere(t, marker)
		})
	}
}

func secretImages(t *testing.T) string {
	t.Helper()
	path, err := (&images.Builder{Dir: "bin/images"}).File(images.Postgres)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	return save(t,
		image{"password", [][]byte{[]byte(contentOf(t, path))}, container.Config{}},
		image{"variable", [][]byte{tarOf(t, file{name: "probe", content: probeProgram(t), mode: 0o755})},
			container.Config{
				Entrypoint: []string{"/probe"}, Cmd: []string{"digest:KEY", "pid", "wait:600"}, User: "1000",
				Env: []string{"KEY="},
				Healthcheck: &container.HealthConfig{
					Test: []string{"CMD", "/probe", "say:a b", "need:KEY"}, Interval: time.Second, Timeout: time.Minute,
				},
			}})
}

// withoutShell runs the image's own command and health check, and hooks, as its user, and then rotates the secret.
func (n node) withoutShell(t *testing.T, marker string) {
	check := func(value string) {
		t.Helper()
		want := fmt.Sprintf("%x", sha256.Sum256([]byte(value)))
		if got := n.Do(t, "service", "exec", "plain", "/probe", "digest:KEY"); got != want {
			t.Errorf("an exec has the digest %s, want %s", got, want)
		}
		lab.Eventually(t, patience, "the variable in process 1", func() error {
			if out := n.Do(t, "service", "logs", "--raw", "plain"); !strings.Contains(out, want+"\nprocess 1") {
				return fmt.Errorf("the log has %q", out)
			}
			return nil
		})
	}
	dir := t.TempDir()
	n.Do(t, "secret", "create", "key", put(t, dir, "key", marker+" 'a'\n$b\n"))
	n.Do(t, "service", "create", "--name", "plain", "--secret-env", "KEY=key", "--read-only", lab.Unwatched,
		"--label", "meshswarm.pre_start=need:KEY", "--label", "meshswarm.post_start=/probe need:KEY",
		"--stop-grace-period", "0s", named("variable"))
	check(marker + " 'a'\n$b")
	n.Do(t, "secret", "rotate", "key", put(t, dir, "key", marker))
	check(marker)
}

func (n node) withPostgres(t *testing.T, marker string) {
	dir := t.TempDir()
	put(t, dir, "password", marker+"\n")
	n.Do(t, "deploy", "--wait", "--compose-file", put(t, dir, "compose.yaml", postgresWithPassword), "shop")
	query := []string{"shop_db", "psql", "-h", "127.0.0.1", "-wAtc", "select 6*7"}
	if out := n.Do(t, append([]string{"service", "exec"}, query...)...); out != "42" {
		t.Errorf("with the variable: %s", out)
	}
	out, err := n.Run(append([]string{"-H", n.Host, "service", "exec", "-e", "PGPASSWORD=wrong"}, query...)...)
	if err == nil || !strings.Contains(out, "password authentication failed") {
		t.Errorf("with another password: %v %s", err, out)
	}
}

// checkNowhere looks for a text in inspect, in the command lines of all processes, and in the files of the node and of
// its containers.
func (n node) checkNowhere(t *testing.T, marker string) {
	ids := strings.Fields(n.docker(t, "ps", "--all", "--quiet", "--no-trunc", "--filter",
		"label=meshswarm.node="+n.docker(t, "info", "--format", "{{.Swarm.NodeID}}")))
	shown := n.docker(t, append([]string{"inspect"}, ids...)...) + n.Do(t, "service", "inspect", "plain")
	if strings.Contains(shown, marker) {
		t.Errorf("inspect has the secret:\n%s", shown)
	}
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	paths = append(paths, n.Dir)
	if n.kind == docker {
		root := n.docker(t, "info", "--format", "{{.DockerRootDir}}")
		for _, id := range ids {
			bundles, _ := filepath.Glob("/run/containerd/*/*/" + id + "/config.json")
			more, _ := filepath.Glob("/run/docker/containerd/*/*/*/" + id + "/config.json")
			paths = append(append(append(paths, filepath.Join(root, "containers", id)), bundles...), more...)
		}
	}
	grep := func(text string) string {
		out, _ := lab.Command("grep", nil, append([]string{"-rlsFD", "skip", "-f", put(t, t.TempDir(), "text", text)},
			paths...)...)
		return out
	}
	if found := grep("_MESHSWARM_SECRET_KEY=/run/secrets/key"); found == "" {
		t.Error("the search does not reach the engine's files")
	}
	if found := grep(marker); found != "" {
		t.Errorf("the secret is in:\n%s", found)
	}
}
