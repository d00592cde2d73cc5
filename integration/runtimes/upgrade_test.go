package runtimes

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestUsersOutliveAgent: a task with emulated users gets the right IDs while its agent is replaced, stopped and
// killed.
func TestUsersOutliveAgent(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "start a node of another account")
	n := startNode(t, emulated, 1, probeImages(t))
	dir := n.MountDir(t)
	n.Do(t, "service", "create", "--detach", "--name", "steady", "--mount", "type=bind,dst=/data,src="+dir,
		"--stop-grace-period", "0s", named("probe"), "become:1000", "steady:/data", "say:end", "wait:600")
	// asks lets the task ask once more. It removes the file when it has the answers.
	asks := func() {
		t.Helper()
		path := put(t, dir, "ask", "")
		lab.Eventually(t, patience, "the task's answers", func() error {
			if _, err := os.Stat(path); err == nil {
				return errors.New("it still asks")
			}
			return nil
		})
	}
	asks()
	task := n.Do(t, "service", "ps", "--quiet", "steady")

	agent := lab.AgentOf(t, n.PID(t))
	n.Do(t, "upgrade", "--timeout", patience.String(), "--to", otherBuild(t, n), "self")
	lab.Eventually(t, patience, "the end of the old agent", func() error {
		if syscall.Kill(agent, 0) == nil {
			return errors.New("it still runs")
		}
		return nil
	})
	asks()
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		n.End(t, signal)
		asks()
		n.Up(t)
		asks()
	}

	put(t, dir, "end", "")
	var out string
	lab.Eventually(t, patience, "the task's output", func() (err error) {
		out, err = n.Run("-H", n.Host, "service", "logs", "--raw", "steady")
		if !strings.HasSuffix(out, "end\n") {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		return nil
	})
	if want := "user 1000 1000 1000, group 1000 1000 1000\nend\n"; out != want {
		t.Errorf("the task has seen:\n%swant:\n%s", out, want)
	}
	if now := n.Do(t, "service", "ps", "--quiet", "steady"); now != task {
		t.Errorf("the tasks are %q, and were %q", now, task)
	}
	lab.Eventually(t, patience, "a new process in the old task", func() error {
		out, err := n.Run("-H", n.Host, "service", "exec", "steady", "/probe", "become:7", "ids")
		if out != "user 7 7 7, group 7 7 7\n" {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		return nil
	})
}

// otherBuild returns a program that differs from the node's by a byte at its end.
func otherBuild(t *testing.T, n node) string {
	t.Helper()
	path := put(t, n.MountDir(t), "meshswarm", contentOf(t, n.Binary)+"\x00")
	if err := os.Chmod(path, 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}
