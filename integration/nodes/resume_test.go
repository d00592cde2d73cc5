package nodes

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestResume: after SIGTERM the tasks still run, and a later `up` without flags is the same node with the same tasks.
// Another swarm uses the same engine, and is not affected.
func TestResume(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.New(t, 1, 1)
	l.DetectFailures(t)
	l.Deploy(t, "--name", "neighbour", "--replicas", "2", images.Probe)
	containers := func() string {
		return l.OnEngine(t, "ps", "--no-trunc", "--format", "{{.ID}} {{.Names}}",
			"--filter", "label=meshswarm.swarm="+strings.TrimSpace(l.Docker(t, 1, "info",
				"--format", "{{.Swarm.Cluster.ID}}")))
	}
	neighbours := containers()
	if strings.Count(neighbours, "\n") != 4 {
		t.Fatalf("want two tasks with their sandboxes, not:\n%s", neighbours)
	}

	n := lab.NewSoleNode(t, l)
	flags := []string{"--listen-addr", "127.0.0.71:2477", "--advertise-addr", "127.0.0.71", "--data-path-port", "4879",
		"--publish-addr", "127.0.0.72",
		"--hostname", "sole", "--label", "disk=ssd", "--docker-host", l.Engine}
	out := n.Up(t, flags...)
	if !strings.Contains(out, "created swarm") ||
		!strings.Contains(out, "up --detach --join 127.0.0.71:2477 --token SWMTKN-1-") {
		t.Errorf("the first up prints:\n%s", out)
	}
	// The node does not count as down while it is restarted, however long that takes.
	n.Do(t, "swarm", "update", "--dispatcher-heartbeat", "1m")
	n.Do(t, "service", "create", "--name", "kept", "--update-monitor", "1ms", "--publish", "8111:8080",
		"--constraint", "engine.labels.disk==ssd", images.Probe)
	kept := n.Do(t, "service", "ps", "--no-trunc", "--format", "{{.Name}}.{{.ID}}", "kept")
	look := func() string {
		return n.Do(t, "node", "inspect",
			"--format", "{{.ID}} {{.Description.Hostname}} {{.Description.Engine.Labels.disk}} "+
				"{{.ManagerStatus.Addr}} {{.Status.Addr}}", "self") +
			"\n" + l.OnEngine(t, "inspect", "--format", "{{.ID}} {{.State.StartedAt}} {{.State.Running}}", kept)
	}
	first := look()
	if !strings.Contains(first, " sole ssd 127.0.0.71:2477 127.0.0.71\n") {
		t.Errorf("the node's description is: %s", first)
	}
	lab.AnswerOf(t, "http://127.0.0.72:8111/")

	n.Terminate(t)
	if out := l.OnEngine(t, "ps", "--format", "{{.Names}}", "--filter", "name="+kept); strings.Count(out, "\n") != 1 {
		t.Errorf("after SIGTERM the task is not running: %q", out)
	}
	if out := n.Up(t); !strings.Contains(out, "is back in swarm") {
		t.Errorf("the second up prints:\n%s", out)
	}
	if again := look(); again != first {
		t.Errorf("without flags the node has changed:\n%s\nbefore:\n%s", again, first)
	}
	lab.AnswerOf(t, "http://127.0.0.72:8111/")

	// A flag that is given later applies from then on.
	n.Terminate(t)
	n.Up(t, "--publish-addr", "127.0.0.73")
	n.Terminate(t)
	n.Up(t)
	lab.AnswerOf(t, "http://127.0.0.73:8111/")
	if again := look(); again != first {
		t.Errorf("with another address for published ports the node has changed:\n%s\nbefore:\n%s", again, first)
	}

	// Tokens.
	old := n.Do(t, "join-token", "-q", "worker")
	fresh := n.Do(t, "join-token", "-q", "--rotate", "worker")
	if fresh == old || fresh != n.Do(t, "join-token", "-q", "worker") {
		t.Errorf("rotated from %.12s… to %.12s…", old, fresh)
	}
	l.UpRefused(t, "join-token", "--join", "127.0.0.71:2477", "--token", old)

	// `down` stops the tasks, and keeps the membership.
	n.Do(t, "down")
	if out := l.OnEngine(t, "ps", "-q", "--filter", "name="+kept); out != "" {
		t.Errorf("after `down` a task runs: %s", out)
	}
	n.Up(t)
	lab.Eventually(t, time.Minute, "the service's task after `down` and `up`", func() error {
		if out := n.Do(t, "service", "ls", "--format", "{{.Replicas}}"); out != "1/1" {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	if now := containers(); now != neighbours {
		t.Errorf("the other swarm's containers:\n%s\nbefore:\n%s", now, neighbours)
	}
}

// TestRemovedNode: a dead node can be removed, and then another node with the same engine stops its tasks. When the
// removed node restarts, it reports what has happened, and can join again after `leave`.
func TestRemovedNode(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.New(t, 1, 1)
	l.DetectFailures(t)
	join := func() []string {
		return []string{"--join", lab.Addr(1) + ":2377",
			"--token", strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker"))}
	}
	n := lab.NewSoleNode(t, l)
	n.Up(t, append(join(), "--listen-addr", "127.0.0.76", "--publish-addr", "127.0.0.76", "--hostname", "lost",
		"--docker-host", l.Engine)...)
	l.Deploy(t, "--name", "probe", "--replicas", "2", "--replicas-max-per-node", "1", images.Probe)
	task := l.TaskOn(t, "probe", "lost")
	id := strings.TrimSpace(l.On(t, 1, "node", "inspect", "--format", "{{.ID}}", "lost"))

	if out, err := l.Run("-H", l.Socket(1), "node", "rm", "lost"); err == nil || !strings.Contains(out, "is not down") {
		t.Errorf("a node that is up was removed: %v\n%s", err, out)
	}
	n.End(t, syscall.SIGKILL)
	l.NodesAre(t, 1, "lost Down ")
	if out := l.OnEngine(t, "ps", "-q", "--filter", "name="+task); out == "" {
		t.Error("the task of a node that is only down was stopped")
	}
	lab.Eventually(t, time.Minute, "removal of the dead node", func() error {
		out, err := l.Run("-H", l.Socket(1), "node", "rm", "lost")
		if err != nil {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
	if out := l.On(t, 1, "node", "ls", "-q"); strings.Contains(out, id) {
		t.Errorf("the removed node is still listed:\n%s", out)
	}
	l.PsShows(t, "probe", "Orphaned")
	lab.Eventually(t, time.Minute, "the end of the removed node's tasks", func() error {
		if out := l.OnEngine(t, "ps", "--all", "-q", "--filter", "label=meshswarm.node="+id); out != "" {
			return fmt.Errorf("there are containers %s", out)
		}
		return nil
	})

	n.Up(t)
	out, err := lab.Command("docker", []string{"DOCKER_HOST=" + n.Host}, "info",
		"--format", "{{.Swarm.LocalNodeState}} {{.Swarm.Error}}")
	if err != nil || !strings.HasPrefix(out, "error ") || !strings.Contains(out, "removed from the swarm") ||
		!strings.Contains(out, "leave --force") {
		t.Errorf("the removed node reports: %v %s", err, out)
	}
	if out := l.On(t, 1, "node", "ls", "-q"); strings.Contains(out, id) {
		t.Errorf("the removed node is listed again:\n%s", out)
	}

	n.Do(t, "leave", "--force")
	n.Up(t, append(join(), "--listen-addr", "127.0.0.76", "--publish-addr", "127.0.0.76", "--hostname", "lost",
		"--docker-host", l.Engine)...)
	l.AwaitReplicas(t, time.Minute, "probe", "2/2 (max 1 per node)")
	if again := strings.TrimSpace(l.On(t, 1, "node", "inspect", "--format", "{{.ID}}", "lost")); again == id {
		t.Error("the node joined again under the identity that was removed")
	}
}
