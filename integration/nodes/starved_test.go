package nodes

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestStarvedNode gives a worker no processor time, as an overloaded machine does. The leader waits longer for it than
// for a dead one, and takes it back afterwards. The test does this behind the lab's back, so the lab has to report it.
func TestStarvedNode(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOn(t, "", 2, 1)
	l.DetectFailures(t)
	agent, stopped := l.Agents(t)[1], time.Now()
	signal := func(sig syscall.Signal) {
		if err := syscall.Kill(agent, sig); err != nil {
			t.Error(err)
		}
	}
	func() {
		signal(syscall.SIGSTOP)
		defer signal(syscall.SIGCONT)
		l.NodesAre(t, 1, "node2 Down ")
	}()
	if waited := time.Since(stopped); waited < 5*time.Second {
		t.Errorf("the node was down after %v, although its machine answered", waited)
	}
	l.NodesAre(t, 1, "node2 Ready ")
	if got := l.Surprises(); !strings.Contains(strings.Join(got, "\n"), "node is down") {
		t.Errorf("the lab reports %q, want that a node was down", got)
	}

	l.Control(t, "kill", "node2")
	l.NodesAre(t, 1, "node2 Down ")
	if got := l.Surprises(); len(got) > 0 {
		t.Errorf("the lab reports %q, although the test killed the node", got)
	}

	lab.ExpectProblem(t, health.CodeNodeDown, "node2")
}
