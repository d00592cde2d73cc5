package sleep

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestMain(m *testing.M) { lab.Main(m) }

// patience limits each wait and each request. It is long, because other labs share the processors.
const patience = 2 * time.Minute

// swarm has nodes with engines of their own. The first is its manager.
type swarm struct{ *lab.Lab }

func newSwarm(t testing.TB, nodes int, names ...string) swarm {
	t.Helper()
	builder := images.Builder{Dir: "bin/images", Out: t.Output()}
	for _, name := range names {
		if _, err := builder.File(name); err != nil {
			skiptest.Lacks(t, "%v", err)
		}
	}

	s := swarm{lab.NewOf(t, lab.Binary(t), "", nodes, 1)}
	s.UseWebPorts(t)
	check(t, builder.Ensure(t.Context(), lab.Connect(t, s.Socket(1)), names...))
	return s
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// composeFile returns the path of a new file with this text.
func composeFile(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "compose.yaml")
	check(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

func (s swarm) deploy(t testing.TB, stack, file string, flags ...string) {
	t.Helper()
	s.On(t, 1, append([]string{"deploy", "--resolve-image", "never", "--compose-file", file, stack}, flags...)...)
}

// listed returns what `stack ls` says about a stack: its state, and what has woken it.
func (s swarm) listed(t testing.TB, stack string) string {
	t.Helper()
	for line := range strings.Lines(s.On(t, 1, "stack", "ls", "--format", "{{.Name}} {{.State}} {{.Woken}}")) {
		if rest, isIt := strings.CutPrefix(line, stack+" "); isIt {
			return strings.TrimSpace(rest)
		}
	}
	return ""
}

// awaitAsleep waits until a stack sleeps, and its tasks have ended.
func (s swarm) awaitAsleep(t testing.TB, stack string) {
	t.Helper()
	lab.Eventually(t, patience, "the sleep of "+stack, func() error {
		state, tasks := s.listed(t, stack), s.On(t, 1, "stack", "ps", "--format", "{{.CurrentState}}", stack)
		if !strings.HasPrefix(state, "asleep") || strings.Contains(tasks, "Running") {
			return fmt.Errorf("it is %s, with the tasks\n%s", state, tasks)
		}
		return nil
	})
}

// once uses a new connection for each request, so that it repeats none that has failed.
var once = &http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}

// request sends a request to a node's sites, and returns "STATUS BODY" or the error.
func request(node int, method, host, path, body string) string {
	url := "http://" + lab.Addr(node) + ":" + lab.HTTPPort + path
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	r.Host = host

	resp, err := once.Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(text)))
}
