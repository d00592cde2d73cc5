package upgrade

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestEngineGoesBack: while a node of the last release holds the swarm at its level, this program writes nothing to a
// built-in engine's directory that the release could not read. So the release finds the images, containers and volumes
// of both versions, and each version serves the other's running tasks.
//
//test:tags own-engine
func TestEngineGoesBack(t *testing.T) {
	if err := userns.Check(); err != nil {
		skiptest.Lacks(t, "the built-in engine needs user namespaces: %v", err)
	}
	for _, runtime := range []string{"builtin", "crun"} {
		t.Run(runtime, func(t *testing.T) {
			if runtime == "crun" { // it unpacks layers
				skiptest.Program(t, "crun", "crun")
			}
			goBack(t, runtime)
		})
	}
}

func goBack(t *testing.T, runtime string) {
	old := &lab.Lab{Binary: releases.Last(t)}
	manager, n := lab.NewSoleNode(t, old), lab.NewSoleNode(t, old)
	for i, node := range []*lab.SoleNode{manager, n} {
		addr := lab.Addr(81 + i)
		node.Up(t, "--no-swarm", "--listen-addr", addr+":2477", "--advertise-addr", addr, "--data-path-port", "4879",
			"--publish-addr", addr, "--hostname", fmt.Sprint("node", i),
			"--runtime", "builtin", "--oci-runtime", runtime)
	}
	docker := func(node *lab.SoleNode, args ...string) string {
		t.Helper()
		return mustDocker(t, node, args...)
	}
	docker(manager, "swarm", "init")
	token := docker(manager, "swarm", "join-token", "--quiet", "worker")
	docker(n, "swarm", "join", "--token", token, lab.Addr(81)+":2477")
	restart := func(with *lab.Lab) {
		t.Helper()
		n.Terminate(t)
		n.Lab = with
		n.Up(t)
	}
	// use leaves a container that has written its name to a volume of that name.
	use := func(name, image string) {
		t.Helper()
		docker(n, "run", "--name", name, "--network", "none", "--volume", name+":/data", image,
			"sh", "-c", "cat /data/name 2>/dev/null || echo "+name+" >/data/name")
	}
	records := func() string {
		return docker(n, "inspect", "--format", "{{.Id}}", images.Tools, "imported", "before", "after") +
			docker(n, "volume", "inspect", "--format", "{{.Name}} {{.Mountpoint}}", "before", "after")
	}
	dir := t.TempDir()
	docker(&lab.SoleNode{Host: lab.EngineHost(t)}, "save", "--output", dir+"/image.tar", images.Tools)
	docker(n, "load", "--input", dir+"/image.tar")
	use("before", images.Tools)
	ofRelease := startCheckedTask(t, manager, n, "of-release")

	restart(&lab.Lab{Binary: lab.Binary(t)})
	lab.Eventually(t, time.Minute, "the upgraded node", func() error {
		out := manager.Do(t, "node", "ls", "--format", "{{.Status}}")
		if out != "Ready\nReady" {
			return fmt.Errorf("the nodes are %q", out)
		}
		return nil
	})
	docker(n, "run", "--detach", "--name", "running", "--network", "none", "--stop-signal", "KILL", images.Tools,
		"sleep", "600")
	t.Cleanup(func() { docker(n, "rm", "--force", "running") })
	docker(n, "export", "--output", dir+"/files.tar", "running")
	docker(n, "import", dir+"/files.tar", "imported")
	docker(n, "save", "--output", dir+"/image.tar", "imported")
	docker(n, "rmi", "imported")
	docker(n, "load", "--input", dir+"/image.tar")
	use("after", "imported")
	ofThisProgram := startCheckedTask(t, manager, n, "of-this-program")
	ofRelease.isServedAndRemoved(t)
	want := records()

	restart(old)
	if got := records(); got != want {
		t.Errorf("the release has\n%s\nof\n%s", got, want)
	}
	for _, name := range []string{"before", "after"} {
		if out := docker(n, "start", "--attach", name); out != name {
			t.Errorf("the container %s prints %q", name, out)
		}
	}
	docker(n, "exec", "running", "sh", "-c", ":")
	ofThisProgram.isServedAndRemoved(t)
	docker(n, "save", "--output", dir+"/image.tar", "imported", images.Tools)
}

func mustDocker(t *testing.T, node *lab.SoleNode, args ...string) string {
	t.Helper()
	out, err := node.Docker("", args...)
	if err != nil {
		t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// checkedTask is the only task of a service, on the worker. Its health check creates a file.
type checkedTask struct {
	manager, worker *lab.SoleNode
	service, id     string
}

func startCheckedTask(t *testing.T, manager, worker *lab.SoleNode, service string) checkedTask {
	t.Helper()
	manager.Do(t, "service", "create", "--detach", "--no-resolve-image", "--name", service, "--stop-signal", "KILL",
		"--constraint", "node.role==worker", "--health-cmd", ": >/dev/shm/checked", "--health-interval", "500ms",
		images.Tools, "sleep", "600")
	c := checkedTask{manager: manager, worker: worker, service: service}
	lab.Eventually(t, time.Minute, "the task of "+service, func() error {
		var state string
		listed := manager.Do(t, "service", "ps", "--no-trunc", "--format", "{{.ID}} {{.CurrentState}}", service)
		c.id, state, _ = strings.Cut(listed, " ")
		if !strings.HasPrefix(state, "Running") {
			return fmt.Errorf("it is %q", listed)
		}
		return nil
	})
	return c
}

// isServedAndRemoved checks that the worker goes on checking the task, and then removes it with its sandbox.
func (c checkedTask) isServedAndRemoved(t *testing.T) {
	t.Helper()
	container := c.service + ".1." + c.id
	mustDocker(t, c.worker, "exec", container, "rm", "/dev/shm/checked")
	lab.Eventually(t, time.Minute, "another health check of "+c.service, func() error {
		_, err := c.worker.Docker("", "exec", container, "cat", "/dev/shm/checked")
		return err
	})
	// The node's own API hides sandboxes.
	engine := &lab.SoleNode{Host: "unix://" + filepath.Join(c.worker.Dir, "d", "engine", "engine.sock")}
	list := []string{"ps", "--all", "--format", "{{.State}}", "--filter", "name=" + c.id}
	if got := mustDocker(t, engine, list...); got != "running\nrunning" {
		t.Errorf("the task of %s and its sandbox are %q", c.service, got)
	}
	c.manager.Do(t, "service", "rm", c.service)
	lab.Eventually(t, time.Minute, "the removal of "+c.service, func() error {
		if left := mustDocker(t, engine, list...); left != "" {
			return fmt.Errorf("containers are left: %q", left)
		}
		return nil
	})
}
