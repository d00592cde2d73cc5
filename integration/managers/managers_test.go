package managers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestManagers: three managers give the same responses, survive the death of their leader, and accept it again.
func TestManagers(t *testing.T) {
	l := lab.New(t, 3, 3)
	l.DetectFailures(t)
	l.On(t, 2, "service", "create", "--name", "first", "--update-monitor", "1ms", "--replicas", "3",
		"--publish", "8087:8080", images.Probe)
	for i := 1; i <= 3; i++ {
		// A change through one manager is immediately visible through all others.
		if got, err := l.Replicas(i, "first"); err != nil || got != "3/3" {
			t.Errorf("through node%d: %s %v", i, got, err)
		}
		managers(t, l, i, 1, 2, 3)
	}
	leader := l.Leader(t, 1)
	l.Control(t, "kill", fmt.Sprintf("node%d", leader))
	other := 1 + leader%3
	lab.Eventually(t, time.Minute, "a new leader that accepts changes", func() error {
		out, err := l.Run("-H", l.Socket(other), "service", "update", "--detach", "--label-add", "after=1", "first")
		if err != nil {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
	lab.Eventually(t, time.Minute, "all replicas without the dead manager", func() error {
		got, err := l.Replicas(other, "first")
		if err != nil || got != "3/3" {
			return fmt.Errorf("%s %w", got, lab.ErrOr(err))
		}
		out := l.On(t, other, "service", "ps", "first", "--filter", "desired-state=running", "--format", "{{.Node}}")
		if strings.Contains(out, fmt.Sprintf("node%d", leader)) {
			return fmt.Errorf("tasks on:\n%s", out)
		}
		return nil
	})
	l.Control(t, "start", fmt.Sprintf("node%d", leader))
	lab.Eventually(t, time.Minute, "the old leader as a follower", func() error {
		out, err := l.Run("-H", l.Socket(leader), "node", "ls",
			"--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
		if err != nil || strings.Count(out, "Ready") != 3 || strings.Count(out, "Reachable") != 2 {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		return nil
	})
	lab.AnswerOf(t, fmt.Sprintf("http://%s:8087/", lab.Addr(leader)))
	l.On(t, leader, "service", "rm", "first")

	// A manager that never returns is removed from the quorum.
	dead := fmt.Sprintf("node%d", leader)
	l.Control(t, "kill", dead)
	lab.Eventually(t, time.Minute, "the dead manager removed", func() error {
		out, err := l.Run("-H", l.Socket(other), "node", "rm", "--force", dead)
		if err != nil {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
	out := l.On(t, other, "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
	if strings.Contains(out, dead) {
		t.Errorf("nodes after the removal:\n%s", out)
	}
}

// TestDownUp: `down` stops a node with its tasks, `up` returns it to its swarm, and `leave` ends its membership and
// removes everything from the engine.
func TestDownUp(t *testing.T) {
	l := lab.New(t, 2, 1)
	l.DetectFailures(t)
	l.Deploy(t, "--name", "probe", "--replicas", "2", "--replicas-max-per-node", "1", images.Probe)
	l.On(t, 2, "down")
	if left := l.Containers(t, "probe"); len(left) != 1 {
		t.Errorf("after `down` of node2 there should be one container of probe: %v", left)
	}
	lab.Eventually(t, time.Minute, "node2 down", func() error {
		out := l.On(t, 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
		if !strings.Contains(out, "node2 Down") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	l.Control(t, "start", "node2")
	l.AwaitReplicas(t, time.Minute, "probe", "2/2 (max 1 per node)")

	id := strings.TrimSpace(l.On(t, 1, "node", "inspect", "--format", "{{.ID}}", "node2"))
	owned := func() string { return l.OnEngine(t, "ps", "-aq", "--filter", "label=meshswarm.node="+id) }
	if owned() == "" {
		t.Error("node2 has nothing in the engine: the test cannot check whether leave removes it")
	}
	l.On(t, 2, "leave")
	lab.ExpectProblem(t, health.CodeTasksMissing, "probe")
	if out := owned(); out != "" {
		t.Errorf("containers of node2 after it left:\n%s", out)
	}
	lab.Eventually(t, time.Minute, "node2 removable", func() error {
		out, err := l.Run("-H", l.Socket(1), "node", "rm", "node2")
		if err != nil {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
	out, err := l.Run("-H", l.Socket(1), "leave")
	if err == nil || !strings.Contains(out, "force") {
		t.Errorf("the last manager left without force: %v\n%s", err, out)
	}
}
