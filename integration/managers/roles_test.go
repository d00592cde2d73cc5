package managers

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestRoles promotes nodes until there are three managers, demotes the leader, and continues until one manager is left.
// Meanwhile, requests go to a published port of these nodes, and a connection between their tasks stays open. Nothing
// is lost.
func TestRoles(t *testing.T) {
	l := lab.New(t, 3, 1)
	l.TolerateRestarts(t)
	l.On(t, 1, "network", "create", "app")
	l.Deploy(t, "--name", "web", "--network", "app", "--mode", "global", "--publish", "8089:8080", images.Probe)
	l.Deploy(t, "--name", "ruled", "--mode", "global", "--constraint", "node.role==manager", images.Probe)
	release := l.Hold(t, l.TaskOn(t, "web", "node1"), "web:7000")
	stop := lab.StartLoad(t, 8089, "/", 1, 2, 3)

	l.Docker(t, 1, "node", "promote", "node2", "node3")
	managers(t, l, 3, 1, 2, 3)
	if out := l.Docker(t, 2, "node", "promote", "node3"); !strings.Contains(out, "is already a manager") {
		t.Errorf("promoted twice: %s", out)
	}
	awaitManagerTasks(t, l, 2, 1, 2, 3)

	// Demote the leader, through a manager that is not the leader.
	leader := l.Leader(t, 2)
	l.On(t, 1+leader%3, "node", "demote", fmt.Sprintf("node%d", leader))
	rest := slices.DeleteFunc([]int{1, 2, 3}, func(n int) bool { return n == leader })
	managers(t, l, rest[0], rest...)
	awaitManagerTasks(t, l, rest[0], rest...)
	if out := l.Docker(t, rest[0], "info"); !strings.Contains(out, "two-manager configuration") {
		t.Errorf("there is no warning about two managers:\n%s", out)
	}
	lab.Eventually(t, time.Minute, "removal of the manager's state on the new worker", func() error {
		if out, err := l.TryDocker(leader, "node", "ls"); err == nil || !strings.Contains(out, "not a swarm manager") {
			return fmt.Errorf("node ls: %w %s", lab.ErrOr(err), out)
		}
		if _, err := os.Stat(filepath.Join(l.Data(leader), "raft")); !os.IsNotExist(err) {
			return fmt.Errorf("the manager's state: %w", lab.ErrOr(err))
		}
		return nil
	})

	// A manager demotes itself.
	last, itself := rest[0], rest[1]
	l.On(t, itself, "node", "update", "--role", "worker", fmt.Sprintf("node%d", itself))
	managers(t, l, last, last)
	awaitManagerTasks(t, l, last, last)
	if out, err := l.TryDocker(last, "node", "demote", fmt.Sprintf("node%d", last)); err == nil ||
		!strings.Contains(out, "attempting to demote the last manager") {
		t.Errorf("the last manager demoted: %v %s", err, out)
	}

	for _, x := range stop() {
		if x.Err != nil {
			t.Errorf("request to node%d at %s failed after %v: %v", x.Node, x.Start.Format(time.TimeOnly),
				x.Dur.Round(time.Millisecond), x.Err)
		}
	}
	release()
}

// managers waits until exactly these nodes are managers, as node i sees it.
func managers(t *testing.T, l *lab.Lab, i int, want ...int) {
	t.Helper()
	lab.Eventually(t, time.Minute, fmt.Sprintf("managers %v", want), func() error {
		out, err := l.Run("-H", l.Socket(i), "node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
		if err != nil || strings.Count(out, "Leader") != 1 || strings.Count(out, "Reachable") != len(want)-1 {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		for _, n := range want {
			if strings.Contains(out, fmt.Sprintf("node%d Ready \n", n)) {
				return fmt.Errorf("node%d is no manager:\n%s", n, out)
			}
		}
		return nil
	})
}

// awaitManagerTasks waits until the service that runs only on managers has tasks on exactly these nodes.
func awaitManagerTasks(t *testing.T, l *lab.Lab, i int, want ...int) {
	t.Helper()
	lab.Eventually(t, time.Minute, fmt.Sprintf("tasks on managers %v only", want), func() error {
		out, err := l.Run("-H", l.Socket(i), "service", "ps", "ruled", "--filter", "desired-state=running",
			"--format", "{{.Node}} {{.CurrentState}}")
		if err != nil || strings.Count(out, "Running") != len(want) {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		for _, n := range want {
			if !strings.Contains(out, fmt.Sprintf("node%d Running", n)) {
				return fmt.Errorf("not on node%d:\n%s", n, out)
			}
		}
		return nil
	})
}
