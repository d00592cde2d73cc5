package runtimes

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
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

	n.upgradeTo(t, contentOf(t, n.Binary)+"\x00") // a byte at its end makes it another build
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

// TestGVisorOutlivesUpgrade: a task that the last release has started in its gVisor keeps running after a live upgrade,
// and the new agent can do all with it that it does with its own tasks.
func TestGVisorOutlivesUpgrade(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "start nodes of other accounts")
	archive := probeImages(t)

	for i, k := range []kind{gvisor, plain} {
		t.Run(string(k), func(t *testing.T) {
			n := startNodeOf(t, releases.Last(t), k, i+1, archive)
			network := n.network(t)
			n.Do(t, "service", "create", "--detach", "--name", "old", "--network", network, "--limit-memory", "256m",
				"--mount", "type=volume,src=data,dst=/data", named("probe"), "write:/new", "signals:SIGTERM")
			n.awaitLogs(t, "old", "written\nlistening\n")
			id := n.docker(t, "ps", "--quiet", "--filter", "label=com.docker.swarm.service.name=old")

			n.upgradeTo(t, contentOf(t, lab.Binary(t)))

			checkManageable(t, n, id)
			server := n.begin(t, "exec "+id+" /probe listen accept:1").until(t, "listening")
			if got := n.attach(t, network, "{probe} receive:old").result(); got != "1048576 bytes" {
				t.Errorf("a new container has received %q, and the old task says %q", got, server.result())
			}

			n.Do(t, "service", "update", "--detach", "--force", "--args", "owner:/data/later wait:600", "old")
			n.awaitLogs(t, "old", "SIGTERM\n")
			n.awaitLogs(t, "old", "0:0 644\n")
		})
	}
}

// checkManageable uses each command of gVisor on a running container of the probe, which has written /new.
func checkManageable(t *testing.T, n node, id string) {
	for _, c := range []struct{ line, want string }{
		{"exec ID /probe write:/data/later", "written"},
		{"top ID", "probe"},
		{"diff ID", "A /new"},
		{"stats --no-stream --format {{.MemUsage}},{{.PIDs}} ID", "/ 256MiB,[1-9]"},
		{"pause ID", id},
		{"unpause ID", id},
		{"kill --signal USR1 ID", id},
	} {
		out := n.docker(t, strings.Fields(strings.Replace(c.line, " ID", " "+id, 1))...)
		if !regexp.MustCompile(c.want).MatchString(out) {
			t.Errorf("docker %s prints %q, want a match of %q", c.line, out, c.want)
		}
	}
	n.awaitLogs(t, "old", "written\nlistening\nSIGUSR1\n")
}

// awaitLogs waits until the logs of a service contain a text.
func (n node) awaitLogs(t *testing.T, service, want string) {
	t.Helper()
	lab.Eventually(t, patience, fmt.Sprintf("%q in the logs of %s", want, service), func() error {
		out, err := n.Run("-H", n.Host, "service", "logs", "--raw", service)
		if !strings.Contains(out, want) {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		return nil
	})
}

// upgradeTo replaces the node's agent with one that has this program, and returns when the old one has ended.
func (n node) upgradeTo(t *testing.T, program string) {
	t.Helper()
	path := put(t, n.MountDir(t), "meshswarm", program)
	if err := os.Chmod(path, 0o755); err != nil {
		t.Fatal(err)
	}

	agent := lab.AgentOf(t, n.PID(t))
	n.Do(t, "upgrade", "--timeout", patience.String(), "--to", path, "self")
	lab.Eventually(t, patience, "the end of the old agent", func() error {
		if syscall.Kill(agent, 0) == nil {
			return errors.New("it still runs")
		}
		return nil
	})
}
