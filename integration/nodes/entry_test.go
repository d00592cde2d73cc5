package nodes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/closed"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestEntryNode: the only manager is on a machine where no container can start. It is healthy while it is drained,
// serves a worker's task, has both machines checked, and is upgraded.
func TestEntryNode(t *testing.T) {
	engine := lab.EngineHost(t)
	entry := lab.NewSoleNode(t, &lab.Lab{Binary: lab.InstallCopy(t, lab.Binary(t))})
	worker := lab.NewSoleNode(t, &lab.Lab{Binary: lab.InstallCopy(t, lab.Binary(t))})
	at := func(i int, name string) []string {
		return []string{
			"--hostname", name, "--listen-addr", lab.Addr(i) + ":2477", "--data-path-port", "4879",
			"--publish-addr", lab.Addr(i),
		}
	}
	// says waits until a command's output matches.
	says := func(n *lab.SoleNode, pattern string, args ...string) {
		t.Helper()
		lab.Eventually(t, time.Minute, pattern, func() error {
			out, _ := n.Run(append([]string{"-H", n.Host}, args...)...)
			if !regexp.MustCompile(pattern).MatchString(out) {
				return fmt.Errorf("%v prints:\n%s", args, out)
			}
			return nil
		})
	}
	up := closed.Args(closed.Namespaces+","+closed.Ptrace+","+closed.Landlock, append([]string{
		entry.Binary, "up", "--detach", "--data-dir", filepath.Join(entry.Dir, "d"), "--socket", entry.Host,
		"--runtime", "builtin", "--availability", "drain",
	}, at(75, "entry")...)...)
	out, err := lab.Command(up[0], nil, up[1:]...)
	if err != nil || !regexp.MustCompile(`It is drained, and runs no tasks`).MatchString(out) {
		t.Fatalf("up: %v\n%s", err, out)
	}
	entry.Do(t, "swarm", "update", "--dispatcher-heartbeat", "10s")
	worker.Up(t, append(at(76, "worker"), "--docker-host", engine, "--join", lab.Addr(75)+":2477",
		"--token", entry.Do(t, "join-token", "--quiet", "worker"))...)
	entry.Do(t, "service", "create", "--name", "behind", "--update-monitor", "1ms", "--publish", "8112:8080",
		images.Probe)
	url := "http://" + lab.Addr(75) + ":8112/"
	lab.AnswerOf(t, url)

	says(entry, `^entry Ready Drain \nworker Ready Active \n$`,
		"node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.Availability}} {{.Problem}}")
	const problems = `{{range .Problems}}{{if eq .Name "entry"}}{{.Severity}}: {{.Text}};{{end}}{{end}}`
	says(entry, `info: is drained, and runs no tasks;`, "status", "--format", problems)
	if out := entry.Do(t, "doctor", "entry", "worker"); !regexp.MustCompile(`(?m)^worker +ok +node +worker `).
		MatchString(out) {
		t.Errorf("doctor:\n%s", out)
	}
	says(entry, `(?m)^entry +ok +tasks +none, because the node is drained`, "doctor", "entry")

	// An active one has a problem, and that does not stop an upgrade either.
	entry.Do(t, "node", "update", "--availability", "active", "entry")
	says(entry, `error: cannot run tasks: no container can start there: .*--availability drain entry`,
		"status", "--format", problems)
	next := filepath.Join(t.TempDir(), "next")
	program, err := os.ReadFile(entry.Binary)
	if err == nil {
		err = os.WriteFile(next, append(program, 0), 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	entry.Disturb()
	entry.Do(t, "upgrade", "--to", next, "entry")
	lab.AnswerOf(t, url)

	lab.ExpectProblem(t, health.CodeNodeUnusable, "entry")
}
