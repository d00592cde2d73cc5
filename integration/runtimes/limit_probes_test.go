package runtimes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// loseChild lets a child exceed the container's memory, and says what the engine reports of that.
func loseChild(t *testing.T, n node) string {
	since := time.Now().Unix()
	c := n.start(t, "--memory 128m {probe} greedy:320 say:lives wait:600")
	n.begin(t, fmt.Sprintf("events --since %d --filter container=%s --format {{.Action}}", since, c.container)).
		until(t, "oom")
	for range 2 {
		c.next()
	}
	_, _ = n.Docker("", "kill", c.container) // it may have ended
	return c.result() + "; OOMKilled " + n.docker(t, "inspect", "--format", "{{.State.OOMKilled}}", c.container)
}

// loseChildOfTask does the same in a service, which goes on running with a warning.
func loseChildOfTask(t *testing.T, n node) string {
	got := n.task(t, "--limit-memory 120m {probe} greedy:320")
	lab.Eventually(t, patience, "the warning", func() error {
		out, _ := n.Run("-H", n.Host, "status") // it fails if there is a problem
		if !strings.Contains(strings.Join(strings.Fields(out), " "), "killed at the memory limit of 120MiB") {
			return fmt.Errorf("status: %s", out)
		}
		return nil
	})
	return got
}

// lockMemory asks for memlock=-1, as Elasticsearch's Compose files do. A lower limit must come with a warning.
func lockMemory(t *testing.T, n node) string {
	c := n.start(t, "--ulimit memlock=-1 {probe} limit:memlock")
	got := c.result()
	soft, hard, _ := strings.Cut(got, ":")
	if soft == hard && (hard == "-1" || strings.Contains(c.stderr.String(), "lowered to the node's own, "+hard)) {
		return "as much as there is"
	}
	return got
}

// lockMemoryInTask asks for the same in a service, and says whether status tells of the limit that it gets.
func lockMemoryInTask(t *testing.T, n node) string {
	got := n.task(t, "--ulimit memlock=-1 {probe} limit:memlock")
	if _, hard, _ := strings.Cut(got, ":"); hard != "-1" {
		lab.Eventually(t, patience, "the warning", func() error {
			if out, _ := n.Run("-H", n.Host, "status"); !strings.Contains(out, "the ulimit memlock="+hard) {
				return fmt.Errorf("the task has %q, and status says: %s", got, out)
			}
			return nil
		})
	}
	return "as much as there is"
}
