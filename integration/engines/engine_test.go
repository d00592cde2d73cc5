package engines

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// engine is a Docker engine that belongs to the test, which may stop and start it.
type engine struct {
	dir string
	cmd *exec.Cmd
}

func (e *engine) host() string { return "unix://" + filepath.Join(e.dir, "docker.sock") }

// newEngine starts an engine in its own network namespace, so that it does not change the host's bridge.
func newEngine(t *testing.T) *engine {
	t.Helper()
	lab.AsRoot(t, "start an engine that the test may stop")
	dir, err := os.MkdirTemp("", "mse")
	if err != nil {
		t.Fatal(err)
	}
	e := &engine{dir: dir}
	t.Cleanup(func() {
		e.stop(t)
		// The engine unmounts what its containers used. Mounts that are still busy remain until the next boot.
		if err := os.RemoveAll(dir); err != nil {
			t.Logf("remove %s: %v", dir, err)
		}
	})
	e.start(t)
	return e
}

func (e *engine) start(t *testing.T) {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(e.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	e.cmd = exec.Command("dockerd", "--host", e.host(), "--data-root", filepath.Join(e.dir, "data"),
		"--exec-root", filepath.Join(e.dir, "exec"),
		"--pidfile", filepath.Join(e.dir, "pid"), "--containerd-namespace", filepath.Base(e.dir), "--bridge=none",
		"--iptables=false", "--ip6tables=false")
	e.cmd.Stdout, e.cmd.Stderr = log, log
	e.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := e.cmd.Start(); err != nil {
		t.Fatalf("start an engine: %v", err)
	}
	lab.Eventually(t, time.Minute, "the test's engine", func() error {
		out, err := lab.Command("docker", []string{"DOCKER_HOST=" + e.host()}, "version")
		if err != nil {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
}

func (e *engine) stop(t *testing.T) {
	t.Helper()
	if e.cmd == nil {
		return
	}
	if err := e.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Errorf("stop the engine: %v", err)
	}
	_ = e.cmd.Wait() // its exit code does not matter
	e.cmd = nil
}

// load copies an image from the machine's engine.
func (e *engine) load(t *testing.T, image string) {
	t.Helper()
	out, err := lab.Command("sh", nil,
		"-c", fmt.Sprintf("docker -H %s save %s | docker -H %s load", lab.EngineHost(t), image, e.host()))
	if err != nil {
		t.Fatalf("copy %s: %v\n%s", image, err, out)
	}
}

// TestEngineRestart stops the engine. The nodes stay up and report it, their tasks show what they wait for, and
// everything recovers by itself.
func TestEngineRestart(t *testing.T) {
	skiptest.NotInCI(t)
	e := newEngine(t)
	e.load(t, images.Probe)
	l := lab.NewOn(t, e.host(), 2, 1)
	l.DetectFailures(t)
	l.Deploy(t, "--name", "probe", "--replicas", "2", "--restart-delay", "1s", "--publish", "8080:8080", images.Probe)

	e.stop(t)
	lab.Eventually(t, time.Minute, "tasks that report the missing engine", func() error {
		out := l.On(t, 1, "service", "ps", "--no-trunc", "probe")
		if !strings.Contains(out, "engine") {
			return fmt.Errorf("service ps shows:\n%s", out)
		}
		return nil
	})
	lab.Eventually(t, time.Minute, "nodes that report the missing engine", func() error {
		out := l.On(t, 1, "node", "ls")
		if strings.Count(out, "Disconnected") != 2 || strings.Count(out, "engine does not answer") != 2 {
			return fmt.Errorf("node ls shows:\n%s", out)
		}
		return nil
	})
	if out, err := l.TryDocker(1, "ps"); err == nil || !strings.Contains(out, "does not answer") {
		t.Errorf("docker ps without an engine: %v\n%s", err, out)
	}

	e.start(t)
	l.AwaitReplicas(t, 60*time.Second, "probe", "2/2")
	for i := 1; i <= 2; i++ {
		lab.AnswerOf(t, fmt.Sprintf("http://%s:8080/", lab.Addr(i)))
	}

	// A node also stops while its engine does not respond, and reports what it waits for.
	if err := e.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for i, args := range [][]string{{"down"}, {"leave", "--force"}} {
		out, err := l.Run(append([]string{"-H", l.Socket(i + 1)}, args...)...)
		if err != nil || !strings.Contains(out, "waiting for the container engine, which does not answer") {
			t.Errorf("%s without an engine: %v\n%s", args[0], err, out)
		}
	}
	if err := e.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}

	lab.ExpectNoSwarm(t) // both nodes have stopped
}

// testLongEngineStop stops the engine of node2 for longer than the node waits for it. Its tasks move to node1, and run
// only there when the engine is back.
func testLongEngineStop(t *testing.T, l *lab.Lab, e *engine) {
	l.On(t, 1, "service", "create", "--name", "away", "--replicas", "2", "--stop-grace-period", "1s", images.Probe)
	e.stop(t)
	lab.Eventually(t, 2*time.Minute, "both tasks on node1", func() error {
		out := l.On(t, 1, "service", "ps", "--filter", "desired-state=running",
			"--format", "{{.Node}} {{.CurrentState}}", "away")
		if strings.Count(out, "node1 Running") != 2 || strings.Contains(out, "node2") {
			return fmt.Errorf("service ps shows:\n%s", out)
		}
		return nil
	})
	e.start(t)
	lab.Eventually(t, time.Minute, "node2 without the old task", func() error {
		if out := l.On(t, 1, "node", "ls"); strings.Count(out, "Ready") != 2 {
			return fmt.Errorf("node ls shows:\n%s", out)
		}
		if out := l.Docker(t, 2, "ps", "--quiet", "--filter", "label=com.docker.swarm.service.name=away"); out != "" {
			return fmt.Errorf("node2 still runs %s", out)
		}
		return nil
	})
}
