package lab

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
)

// patientHeartbeat lets a node be silent for half a minute. Labs share the processors, and with the default period a
// starved node would lose its tasks in a test that is about something else.
const patientHeartbeat = 10 * time.Second

func (l *Lab) setHeartbeat(t testing.TB, period time.Duration) {
	t.Helper()
	l.On(t, 1, "swarm", "update", "--dispatcher-heartbeat", period.String())
}

// DetectFailures gives the swarm the default heartbeat, for tests in which nodes fail.
func (l *Lab) DetectFailures(t testing.TB) {
	t.Helper()
	l.setHeartbeat(t, dispatch.DefaultPeriod)
}

// TolerateRestarts configures the swarm so that no node counts as down while it is restarted, however long that takes.
func (l *Lab) TolerateRestarts(t *testing.T) {
	t.Helper()
	l.setHeartbeat(t, time.Minute)
}

// Leader returns the number of the leading node, as node i sees it.
func (l *Lab) Leader(t testing.TB, i int) int {
	t.Helper()
	out := l.On(t, i, "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
	for n := 1; n <= l.Nodes; n++ {
		if strings.Contains(out, fmt.Sprintf("node%d Leader", n)) {
			return n
		}
	}
	t.Fatalf("no leader:\n%s", out)
	return 0
}

// NodesAre waits until node i shows these lines of "name status manager-status".
func (l *Lab) NodesAre(t *testing.T, i int, want ...string) {
	t.Helper()
	Eventually(t, time.Minute, strings.Join(want, ", "), func() error { return l.NodesShow(i, want...) })
}

// NodesShow is like NodesAre, but checks only once. The leader counts as "Reachable", because it may change at any
// time.
func (l *Lab) NodesShow(i int, want ...string) error {
	out, err := l.Run("-H", l.Socket(i), "node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
	out = strings.ReplaceAll(out, " Leader\n", " Reachable\n")
	for _, w := range want {
		if !strings.Contains(out, w+"\n") {
			return fmt.Errorf("%s %w", out, ErrOr(err))
		}
	}
	return err
}

// UpRefused runs `meshswarm up` for another node, and expects an error.
func (l *Lab) UpRefused(t *testing.T, want string, args ...string) {
	t.Helper()
	dir := t.TempDir()
	out, err := l.Run(append([]string{"up", "--data-dir", filepath.Join(dir, "d"), "--socket", filepath.Join(dir, "s"),
		"--listen-addr", "127.0.0.9",
		"--docker-host", l.Engine}, args...)...)
	if err == nil || !strings.Contains(out, want) {
		t.Errorf("up %s: %v\n%s\nwant an error with %q", strings.Join(args, " "), err, out, want)
	}
}
