package services

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestFailures kills a container and a worker under load, and restarts the worker. Requests to the surviving nodes fail
// only on connections to the dead one, and all tasks are replaced.
//
//test:tags only-root
func TestFailures(t *testing.T) {
	l := lab.New(t, 3, 1)
	l.DetectFailures(t)
	l.Deploy(t, "--name", "probe", "--replicas", "6", "--restart-delay", "1s", "--publish", "8080:8080", images.Probe)

	t.Run("container", func(t *testing.T) {
		stop := lab.StartLoad(t, 8080, "/", 1, 2, 3)
		victim := l.TaskOn(t, "probe", "node2")
		l.OnEngine(t, "kill", victim)
		lab.ExpectProblem(t, health.CodeTaskFailed, "probe")
		dead := time.Now()
		lab.Eventually(t, time.Minute, "a replacement", func() error {
			out := l.On(t, 1, "service", "ps", "probe", "--filter", "desired-state=running", "--no-trunc")
			if strings.Contains(out, victim[strings.LastIndexByte(victim, '.')+1:]) {
				return fmt.Errorf("the dead task is still wanted")
			}
			return nil
		})
		l.AwaitReplicas(t, time.Minute, "probe", "6/6")
		lab.CheckFailures(t, stop(), dead)
	})

	t.Run("node", func(t *testing.T) {
		stop := lab.StartLoad(t, 8080, "/", 1, 2)
		l.Control(t, "kill", "node3")
		dead := time.Now()
		lab.Eventually(t, time.Minute, "node3 down and its tasks elsewhere", func() error {
			out := l.On(t, 1, "service", "ps", "probe", "--filter", "desired-state=running", "--format", "{{.Node}}")
			if strings.Contains(out, "node3") {
				return fmt.Errorf("tasks on:\n%s", out)
			}
			return nil
		})
		l.AwaitReplicas(t, time.Minute, "probe", "6/6")
		lab.CheckFailures(t, stop(), dead)
	})

	t.Run("return", func(t *testing.T) {
		stop := lab.StartLoad(t, 8080, "/", 1, 2)
		back := time.Now()
		l.Control(t, "start", "node3")
		lab.Eventually(t, time.Minute, "node3 ready", func() error {
			out := l.On(t, 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
			if !strings.Contains(out, "node3 Ready") {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
		// What the node ran before has been replaced elsewhere, so it stops it.
		lab.Eventually(t, time.Minute, "six containers in all", func() error {
			if found := l.Containers(t, "probe"); len(found) != 6 {
				return fmt.Errorf("there are %v", found)
			}
			return nil
		})
		lab.AnswerOf(t, fmt.Sprintf("http://%s:8080/", lab.Addr(3)))
		lab.CheckFailures(t, stop(), back.Add(-time.Hour)) // nothing died, so no request may fail
	})
}

// TestAgentRestart kills agents while tasks communicate: containers and connections survive.
func TestAgentRestart(t *testing.T) {
	l := lab.New(t, 2, 1)
	l.TolerateRestarts(t)
	l.On(t, 1, "network", "create", "app")
	l.Deploy(t, "--name", "server", "--network", "app", "--constraint", "node.hostname==node2", images.Probe)
	l.Deploy(t, "--name", "client", "--network", "app", "--constraint", "node.hostname==node1", images.Probe)
	client := l.TaskOn(t, "client", "node1")
	server := l.TaskOn(t, "server", "node2")
	// Docker reports a container's start in nanoseconds: if the text is the same, the container has not restarted.
	started := func() string {
		return l.OnEngine(t, "inspect", "--format", "{{.Id}} {{.State.StartedAt}}", client, server)
	}
	before := started()

	release := l.Hold(t, client, "server:7000")
	for _, node := range []string{"node1", "node2"} {
		l.Control(t, "kill", node)
		l.Control(t, "start", node)
		lab.Eventually(t, time.Minute, "a response after the restart of "+node, func() error {
			out, err := lab.Command("docker", []string{"DOCKER_HOST=" + l.Engine}, "exec", client, "/probe", "tcp",
				"server:7000")
			if err != nil {
				return fmt.Errorf("%s %w", out, err)
			}
			return nil
		})
	}
	release()
	if after := started(); after != before {
		t.Errorf("containers before and after the restarts:\n%s\n%s", before, after)
	}
}
