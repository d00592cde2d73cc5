package lab

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// SoleNode is a node that `up` has started, outside a lab.
type SoleNode struct {
	*Lab
	Dir, Host string
	// Account is the user and group ID of the node, if that is not the tests' own.
	Account int
	// Group is a supplementary group of that account; zero: none.
	Group int
	// Under is a command prefix that runs the account's commands, and so its node, with restrictions. It starts as
	// root.
	Under []string
}

// NewSoleNode prepares a node, which leaves its swarm at the end of the test.
func NewSoleNode(t testing.TB, l *Lab) *SoleNode {
	t.Helper()
	dir, err := os.MkdirTemp("", tempPrefix())
	if err != nil {
		t.Fatal(err)
	}
	n := &SoleNode{Lab: l, Dir: dir, Host: "unix://" + filepath.Join(dir, "s")}
	w := cmp.Or(l.watch, new(watch))
	w.add(dir, filepath.Join(dir, "d", "log"))
	t.Cleanup(func() {
		w.report(t)
		if t.Failed() {
			if b, err := os.ReadFile(filepath.Join(dir, "d", "log")); err == nil {
				t.Logf("the node's log:\n%s", b)
			}
		}
		if out, err := l.Run("-H", n.Host, "leave", "--force"); err != nil {
			t.Errorf("leave: %v\n%s", err, out)
		}
		if err := userns.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	WatchStatus(t, n.Host)
	return n
}

// Up starts the node. Its data directory and socket are always set.
func (n *SoleNode) Up(t testing.TB, args ...string) string {
	t.Helper()
	args = append([]string{"up", "--detach", "--data-dir", filepath.Join(n.Dir, "d"),
		"--socket", filepath.Join(n.Dir, "s")}, args...)
	out, err := n.RunAsAccount(args...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// Do runs a command with the node, which must succeed.
func (n *SoleNode) Do(t testing.TB, args ...string) string {
	t.Helper()
	return strings.TrimSpace(must(t, n.Binary, nil, append([]string{"-H", n.Host}, args...)...))
}

// Docker runs the unmodified docker command with the node's socket and this standard input.
func (n *SoleNode) Docker(stdin string, args ...string) (string, error) {
	cmd := exec.Command("docker", args...)
	cmd.Env = append(os.Environ(), "DOCKER_HOST="+n.Host)
	cmd.Stdin = strings.NewReader(stdin)
	defer noteCommand(append([]string{n.Host}, args...), time.Now())
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// PID returns the ID of the node's process.
func (n *SoleNode) PID(t testing.TB) int {
	t.Helper()
	var owner struct{ PID int }
	if err := jsonfile.Read(filepath.Join(n.Dir, "d", "lock"), &owner); err != nil {
		t.Fatal(err)
	}
	return owner.PID
}

// Terminate sends SIGTERM, as service managers do.
func (n *SoleNode) Terminate(t *testing.T) { t.Helper(); n.End(t, syscall.SIGTERM) }

// End sends a signal that ends the node, and waits until its process is gone.
func (n *SoleNode) End(t *testing.T, sig syscall.Signal) {
	t.Helper()
	pid := n.PID(t)
	n.Disturb()
	if err := syscall.Kill(pid, sig); err != nil {
		t.Fatal(err)
	}
	Eventually(t, time.Minute, "the node's end", func() error {
		if _, err := n.Run("-H", n.Host, "node", "ls"); err == nil {
			return fmt.Errorf("it still responds")
		}
		_, err := os.Stat(fmt.Sprintf("/proc/%d/cmdline", pid))
		if err == nil && syscall.Kill(pid, 0) == nil && !Zombie(pid) {
			return fmt.Errorf("process %d still exists", pid)
		}
		return nil
	})
}
