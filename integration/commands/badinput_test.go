package commands

import (
	"crypto/rand"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestBadInput: whatever mistake a user makes, the error says what to do, and the swarm keeps working.
func TestBadInput(t *testing.T) {
	l := lab.Shared(t)
	token := strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker"))
	other := newToken(t, l)

	t.Run("up", func(t *testing.T) {
		manager := lab.Addr(1) + ":2377"
		l.UpRefused(t, "token", "--join", manager, "--token", "SWMTKN-1-nonsense")
		l.UpRefused(t, "another swarm", "--join", manager, "--token", other)
		l.UpRefused(t, "join-token", "--join", manager, "--token", token[:len(token)-4]+"0000")
		l.UpRefused(t, "127.0.0.8:2377", "--join", "127.0.0.8:2377", "--token", token)
		l.UpRefused(t, "--docker-host", "--docker-host", "unix:///nonexistent/engine.sock")
		l.UpRefused(t, "--listen-addr", "--listen-addr", lab.Addr(1))
		l.UpRefused(t, "allows 107", "--socket", "/tmp/"+strings.Repeat("x", 200))
		l.UpRefused(t, "--data-dir", "--data-dir", "/proc/nowhere")
		l.UpRefused(t, "publish-addr", "--publish-addr", "eth0")
	})
	t.Run("second up", func(t *testing.T) {
		out, err := l.Run("up", "--data-dir", filepath.Join(l.Dir, "node1", "data"))
		if err == nil || !strings.Contains(out, "meshswarm.sock") {
			t.Errorf("second up: %v\n%s", err, out)
		}
	})
	t.Run("no node", func(t *testing.T) {
		out, err := l.Run("-H", "unix:///tmp/no-such.sock", "service", "ls")
		if err == nil || !strings.Contains(out, "meshswarm up") {
			t.Errorf("no node: %v\n%s", err, out)
		}
	})
	t.Run("worker's socket", func(t *testing.T) {
		out, err := l.Run("-H", l.Socket(2), "service", "ls")
		if err == nil || !strings.Contains(out, "manager") {
			t.Errorf("on a worker: %v\n%s", err, out)
		}
	})

	t.Run("unknown image", func(t *testing.T) {
		l.On(t, 1, "service", "create", "--detach", "--name", "noimage", "--restart-condition", "none",
			"meshswarm-test/no-such-image:1")
		l.PsShows(t, "noimage", "meshswarm-test/no-such-image:1")
		lab.ExpectProblem(t, health.CodeTasksMissing, "noimage")
	})
	t.Run("failing program", func(t *testing.T) {
		l.On(t, 1, "service", "create", "--detach", "--name", "failing", "--restart-condition", "none", images.Probe,
			"/probe", "fail", "3")
		l.PsShows(t, "failing", "non-zero exit (3)")
		lab.ExpectProblem(t, health.CodeTasksMissing, "failing")
	})
	t.Run("impossible placement", func(t *testing.T) {
		lab.ExpectProblem(t, health.CodeTasksMissing, "nowhere")
		l.On(t, 1, "service", "create", "--detach", "--name", "nowhere", "--constraint", "node.hostname==mars",
			images.Probe)
		l.PsShows(t, "nowhere",
			"no suitable node (scheduling constraints not satisfied on 2 nodes: node.hostname==mars)")
	})
	t.Run("port taken on a host", func(t *testing.T) {
		holder, err := net.Listen("tcp", lab.Addr(2)+":8085")
		if err != nil {
			t.Fatal(err)
		}
		defer holder.Close()
		l.On(t, 1, "service", "create", "--detach", "--name", "taken", "--publish", "8085:8080", images.Probe)
		l.PsShows(t, "taken", "8085/tcp")
		l.PsShows(t, "taken", "node2")
		lab.AnswerOf(t, "http://127.0.0.1:8085/")
		if err := holder.Close(); err != nil {
			t.Fatal(err)
		}
		lab.AnswerOf(t, "http://127.0.0.2:8085/")
	})
	t.Run("host-mode port taken", func(t *testing.T) {
		holder, err := net.Listen("tcp", lab.Addr(2)+":8086")
		if err != nil {
			t.Fatal(err)
		}
		defer holder.Close()
		l.On(t, 1, "service", "create", "--detach", "--name", "own", "--constraint", "node.hostname==node2",
			"--publish", "published=8086,target=8080,mode=host", images.Probe)
		l.PsShows(t, "own", "host-mode port 8086: address already in use by")
		l.PsShows(t, "own", "host-mode port already in use on 1 node: 8086/tcp")
		if err := holder.Close(); err != nil {
			t.Fatal(err)
		}
		l.AwaitReplicas(t, time.Minute, "own", "1/1")
		lab.ExpectProblem(t, health.CodeTaskFailed, "own")
	})
	t.Run("exhausted subnet", func(t *testing.T) {
		l.On(t, 1, "network", "create", "--subnet", "10.99.0.0/29", "tiny")
		l.On(t, 1, "service", "create", "--detach", "--name", "many", "--replicas", "8", "--network", "tiny",
			images.Probe)
		l.PsShows(t, "many", "no free address")
		l.On(t, 1, "service", "scale", "--detach", "many=2")
		l.AwaitReplicas(t, time.Minute, "many", "2/2")
	})

	t.Run("garbage", func(t *testing.T) {
		junk := make([]byte, 64<<10)
		if _, err := rand.Read(junk); err != nil {
			t.Fatal(err)
		}
		for range 50 {
			if c, err := net.Dial("tcp", lab.Addr(1)+":2377"); err == nil {
				_, _ = c.Write(junk) // refused at some byte
				c.Close()
			}
			if c, err := net.Dial("udp", lab.Addr(1)+":4789"); err == nil {
				for i := 0; i < len(junk); i += 1200 {
					_, _ = c.Write(junk[i:min(i+1200, len(junk))])
				}
				c.Close()
			}
			if c, err := net.Dial("unix", strings.TrimPrefix(l.Socket(1), "unix://")); err == nil {
				_, _ = c.Write(junk)
				c.Close()
			}
		}
		if out := l.On(t, 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}"); strings.Count(out, "Ready") != 2 {
			t.Errorf("after the garbage:\n%s", out)
		}
	})
}

// newToken returns a valid token of another swarm.
func newToken(t *testing.T, l *lab.Lab) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "msw")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "s")
	if out, err := l.Run("up", "--detach", "--data-dir", filepath.Join(dir, "d"), "--socket", socket,
		"--listen-addr", "127.0.0.7",
		"--publish-addr", "127.0.0.7", "--docker-host", l.Engine); err != nil {
		t.Fatalf("another swarm: %v\n%s", err, out)
	}
	out, err := l.Run("-H", "unix://"+socket, "join-token", "-q", "worker")
	if err != nil {
		t.Fatalf("token of another swarm: %v\n%s", err, out)
	}
	if out, err := l.Run("-H", "unix://"+socket, "leave", "--force"); err != nil {
		t.Fatalf("leave the other swarm: %v\n%s", err, out)
	}
	return strings.TrimSpace(out)
}
