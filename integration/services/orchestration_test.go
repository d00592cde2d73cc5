package services

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// cluster uses node 1's API where the commands print only text for users.
type cluster struct {
	*lab.Lab
	api *client.Client
}

func newCluster(t *testing.T, l *lab.Lab) cluster {
	t.Helper()
	c, err := client.NewClientWithOpts(client.WithHost(l.Socket(1)), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return cluster{l, c}
}

// tasks returns a service's tasks, oldest first.
func (c cluster) tasks(t *testing.T, service string) []swarm.Task {
	t.Helper()
	all, err := c.api.TaskList(t.Context(),
		swarm.TaskListOptions{Filters: filters.NewArgs(filters.Arg("service", service))})
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(all, func(a, b swarm.Task) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt),
			cmp.Compare(a.ID, b.ID))
	})
	return all
}

// hosts returns the nodes' names by ID.
func (c cluster) hosts(t *testing.T) map[string]string {
	t.Helper()
	nodes, err := c.api.NodeList(t.Context(), swarm.NodeListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, n := range nodes {
		out[n.ID] = n.Description.Hostname
	}
	return out
}

// spread returns the number of a service's running tasks by node: "node1=2 node3=1".
func (c cluster) spread(t *testing.T, service string) string {
	t.Helper()
	hosts, count := c.hosts(t), map[string]int{}
	for _, x := range c.tasks(t, service) {
		if x.DesiredState == swarm.TaskStateRunning && x.Status.State == swarm.TaskStateRunning {
			count[hosts[x.NodeID]]++
		}
	}
	var out []string
	for _, h := range slices.Sorted(maps.Keys(count)) {
		out = append(out, fmt.Sprintf("%s=%d", h, count[h]))
	}
	return strings.Join(out, " ")
}

// spreadBecomes waits for a spread, and until old tasks have ended.
func (c cluster) spreadBecomes(t *testing.T, service, want string) {
	t.Helper()
	lab.Eventually(t, time.Minute, service+" on "+want, func() error {
		if got := c.spread(t, service); got != want {
			return fmt.Errorf("the spread is %q", got)
		}
		return nil
	})
}

// updateState returns the state and the message of a service's last update.
func (c cluster) updateState(t *testing.T, service string) string {
	t.Helper()
	s, _, err := c.api.ServiceInspectWithRaw(t.Context(), service, swarm.ServiceInspectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if s.UpdateStatus == nil {
		return ""
	}
	return string(s.UpdateStatus.State) + ": " + s.UpdateStatus.Message
}

// TestOrchestration tests services of all modes, with real containers on three nodes.
//
//test:tags only-root
func TestOrchestration(t *testing.T) {
	c := newCluster(t, lab.New(t, 3, 1))
	c.On(t, 1, "node", "update", "--label-add", "zone=a", "node1")
	c.On(t, 1, "node", "update", "--label-add", "zone=a", "node2")
	c.On(t, 1, "node", "update", "--label-add", "zone=b", "node3")
	t.Run("on nodes that stay as they are", func(t *testing.T) {
		for name, run := range map[string]func(*testing.T){"jobs": c.testJobs, "rollback": c.testRollback} {
			t.Run(name, func(t *testing.T) {
				t.Parallel() // they mostly wait
				run(t)
			})
		}
	})
	t.Run("global", c.testGlobal)
	t.Run("placement", c.testPlacement)
	t.Run("rebalance", c.testRebalance)
}

// testGlobal: there is one task on each suitable node, as nodes and labels change, and updates proceed node by node.
func (c cluster) testGlobal(t *testing.T) {
	c.Deploy(t, lab.Unwatched, "--name", "agent", "--mode", "global", "--stop-grace-period", "1s", images.Probe)
	c.spreadBecomes(t, "agent", "node1=1 node2=1 node3=1")
	out := c.On(t, 1, "service", "ls", "--filter", "name=agent", "--format", "{{.Mode}} {{.Replicas}}")
	if strings.TrimSpace(out) != "global 3/3" {
		t.Errorf("service ls shows %q", out)
	}
	hosts := c.hosts(t)
	for _, x := range c.tasks(t, "agent") {
		name := "agent." + x.NodeID + "." + x.ID
		out := strings.TrimSpace(c.OnEngine(t, "inspect", "--format",
			`{{index .Config.Labels "com.docker.swarm.task.name"}}`, name))
		if out != name || x.Slot != 0 || hosts[x.NodeID] == "" {
			t.Errorf("task %s of slot %d on %q has a container named %q", x.ID, x.Slot, x.NodeID, out)
		}
	}
	c.On(t, 1, "node", "update", "--availability", "drain", "node3")
	c.spreadBecomes(t, "agent", "node1=1 node2=1")
	c.On(t, 1, "node", "update", "--availability", "active", "node3")
	c.spreadBecomes(t, "agent", "node1=1 node2=1 node3=1")

	before := c.tasks(t, "agent")
	c.On(t, 1, "service", "update", "--env-add", "A=1", "agent")
	c.spreadBecomes(t, "agent", "node1=1 node2=1 node3=1")
	for _, x := range c.tasks(t, "agent") {
		old := slices.ContainsFunc(before, func(o swarm.Task) bool { return o.ID == x.ID })
		if old == (x.DesiredState == swarm.TaskStateRunning) {
			t.Errorf("after the update task %s (one of before: %v) is wanted %s", x.ID, old, x.DesiredState)
		}
	}
	c.On(t, 1, "service", "update", "--constraint-add", "node.labels.zone==a", "agent")
	c.spreadBecomes(t, "agent", "node1=1 node2=1")
	c.On(t, 1, "node", "update", "--label-add", "zone=a", "node3")
	c.spreadBecomes(t, "agent", "node1=1 node2=1 node3=1")
	c.On(t, 1, "node", "update", "--label-add", "zone=b", "node3")
	c.spreadBecomes(t, "agent", "node1=1 node2=1")
	c.On(t, 1, "service", "rm", "agent")
}

// testJobs: a job has the wanted number of completions, with a limited number of tasks at a time, and starts again with
// every update. Failed tasks are retried, or not, according to the restart policy.
func (c cluster) testJobs(t *testing.T) {
	c.On(t, 1, "service", "create", "--name", "job", "--mode", "replicated-job", "--replicas", "5",
		"--max-concurrent", "2", images.Probe, "/probe", "fail", "0", "500ms")
	done := func(service string, iteration uint64) (n int) {
		for _, x := range c.tasks(t, service) {
			if x.JobIteration != nil && x.JobIteration.Index == iteration && x.Status.State == swarm.TaskStateComplete {
				n++
			}
		}
		return n
	}
	if n := done("job", 0); n != 5 {
		t.Errorf("the create ended after %d completions, want 5", n)
	}
	type moment struct {
		at    time.Time
		delta int
	}
	var moments []moment
	for _, x := range c.tasks(t, "job") {
		start, end := ran(t, c.api, x)
		moments = append(moments, moment{start, 1}, moment{end, -1})
	}
	slices.SortFunc(moments, func(a, b moment) int { return a.at.Compare(b.at) })
	at, most := 0, 0
	for _, m := range moments {
		at += m.delta
		most = max(most, at)
	}
	if most > 2 { // on a busy engine, tasks may not overlap at all
		t.Errorf("%d tasks of the job ran at a time, want 2 at most", most)
	}
	c.On(t, 1, "service", "update", "--force", "job")
	lab.Eventually(t, time.Minute, "the second iteration", func() error {
		if n := done("job", 1); n != 5 {
			return fmt.Errorf("%d completions", n)
		}
		return nil
	})
	c.On(t, 1, "service", "create", "--name", "everywhere", "--mode", "global-job", images.Probe, "/probe", "fail", "0")
	if n := done("everywhere", 0); n != 3 {
		t.Errorf("the global job has %d completions, want 3", n)
	}
	// Three attempts, and no more.
	c.On(t, 1, "service", "create", "--detach", "--name", "bad", "--mode", "replicated-job",
		"--restart-condition", "on-failure",
		"--restart-delay", "100ms", "--restart-max-attempts", "2", images.Probe, "/probe", "fail", "3")
	lab.Eventually(t, time.Minute, "three attempts", func() error {
		failed := 0
		for _, x := range c.tasks(t, "bad") {
			if x.Status.State == swarm.TaskStateFailed {
				failed++
			}
		}
		if failed != 3 {
			return fmt.Errorf("%d failed", failed)
		}
		return nil
	})
	c.On(t, 1, "service", "rm", "job", "everywhere", "bad")
}

// testRollback: an update that fails is rolled back or paused, and a user can roll back manually, twice.
func (c cluster) testRollback(t *testing.T) {
	c.Deploy(t, lab.Unwatched, "--name", "roll", "--replicas", "3", "--stop-grace-period", "1s",
		"--rollback-monitor", "1ms",
		"--update-failure-action", "rollback", "--restart-delay", "200ms", images.Probe, "/probe", "serve")
	args := func() string {
		return strings.TrimSpace(c.On(t, 1, "service", "inspect",
			"--format", "{{.Spec.TaskTemplate.ContainerSpec.Args}}", "roll"))
	}
	was := args()
	// The update is still monitored, however late the failure is noticed.
	out, err := c.Run("-H", c.Socket(1), "service", "update", "--update-monitor", "2m", "--args", "/probe fail 7",
		"roll")
	if err == nil || !strings.Contains(out, "rolled back") {
		t.Errorf("an update that rolled back: %v\n%s", err, out)
	}
	lab.Eventually(t, time.Minute, "rolled back", func() error {
		if got := c.updateState(t, "roll"); got != "rollback_completed: rollback completed" {
			return fmt.Errorf("update is %q", got)
		}
		return nil
	})
	const cause = `{{range .Problems}}{{if eq .Name "roll"}}{{.Severity}} {{.Text}};{{end}}{{end}}`
	if out := c.On(t, 1, "status", "--format", cause); !strings.Contains(out, "warning was rolled back") ||
		!strings.Contains(out, "non-zero exit (7); fix that") {
		t.Errorf("status after the rollback: %s", out)
	}
	if now := args(); now != was {
		t.Errorf("arguments after the rollback: %s, before: %s", now, was)
	}
	c.AwaitReplicas(t, time.Minute, "roll", "3/3")

	c.On(t, 1, "service", "update", "--update-parallelism", "0", "--rollback-parallelism", "0", "--env-add", "A=1",
		"roll")
	env := func() string {
		return strings.TrimSpace(c.On(t, 1, "service", "inspect",
			"--format", "{{.Spec.TaskTemplate.ContainerSpec.Env}}", "roll"))
	}
	for _, want := range []string{"[]", "[A=1]"} { // the second rollback undoes the first
		c.On(t, 1, "service", "rollback", "roll")
		if got := env(); got != want {
			t.Errorf("environment %s, want %s", got, want)
		}
		if got := c.updateState(t, "roll"); got != "rollback_completed: rollback completed" {
			t.Errorf("rollback ended as %q", got)
		}
	}
	out, err = c.Run("-H", c.Socket(1), "service", "update", "--update-failure-action", "pause",
		"--update-monitor", "2m", "--args", "/probe fail 7", "roll")
	if err == nil || !strings.Contains(out, "paused") {
		t.Errorf("an update that paused: %v\n%s", err, out)
	}
	got := c.updateState(t, "roll")
	if !strings.HasPrefix(got, "paused: update paused due to failure or early termination of task ") {
		t.Errorf("update is %q", got)
	}
	c.On(t, 1, "service", "update", "--update-monitor", "1ms", "--args", "/probe serve", "roll")
	c.AwaitReplicas(t, time.Minute, "roll", "3/3")
	c.On(t, 1, "service", "rm", "roll")
}

// testPlacement: preferences spread tasks over labels, constraints are enforced even when labels change later, and a
// task without a suitable node shows the reason.
func (c cluster) testPlacement(t *testing.T) {
	c.Deploy(t, lab.Unwatched, "--name", "spread", "--replicas", "4", "--placement-pref", "spread=node.labels.zone",
		images.Probe)
	c.spreadBecomes(t, "spread", "node1=1 node2=1 node3=2")
	c.On(t, 1, "service", "rm", "spread")

	c.Deploy(t, lab.Unwatched, "--name", "pinned", "--replicas", "2", "--restart-delay", "200ms",
		"--stop-grace-period", "1s", "--constraint", "node.labels.zone==b", images.Probe)
	c.spreadBecomes(t, "pinned", "node3=2")
	c.On(t, 1, "node", "update", "--label-add", "zone=b", "node2")
	c.On(t, 1, "node", "update", "--label-add", "zone=a", "node3")
	c.spreadBecomes(t, "pinned", "node2=2")
	moved := 0
	for _, x := range c.tasks(t, "pinned") {
		if x.Status.State == swarm.TaskStateRejected && x.Status.Err == "assigned node no longer meets constraints" {
			moved++
		}
	}
	if moved != 2 {
		t.Errorf("%d tasks left their nodes because of the labels, want 2", moved)
	}
	c.On(t, 1, "node", "update", "--label-add", "zone=a", "node2")
	const why = "no suitable node (scheduling constraints not satisfied on 3 nodes: node.labels.zone==b)"
	lab.Eventually(t, time.Minute, "a reason for the pending tasks", func() error {
		if out := c.On(t, 1, "service", "ps", "--no-trunc", "pinned"); strings.Count(out, why) != 2 {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	out := c.On(t, 1, "service", "explain", "pinned")
	for _, want := range []string{"node1", "node2", "node3", "node.labels.zone==b"} {
		if !strings.Contains(out, want) {
			t.Errorf("the explanation does not name %s:\n%s", want, out)
		}
	}
	c.On(t, 1, "node", "update", "--label-add", "zone=b", "node3")
	c.spreadBecomes(t, "pinned", "node3=2")
	c.On(t, 1, "node", "update", "--label-add", "zone=a", "node2")
	c.On(t, 1, "service", "rm", "pinned")

	out, err := c.Run("-H", c.Socket(1), "service", "create", "--name", "typo", "--constraint", "node.hostnam==node1",
		images.Probe)
	if err == nil || !strings.Contains(out, "node.hostname") {
		t.Errorf("an unknown key in a constraint: %v\n%s", err, out)
	}
}

// testRebalance: replicas move to a node that joined late, without a failed request.
func (c cluster) testRebalance(t *testing.T) {
	c.On(t, 1, "node", "update", "--availability", "drain", "node3")
	c.Deploy(t, lab.Unwatched, "--name", "wide", "--replicas", "6", "--update-order", "start-first",
		"--update-parallelism", "2",
		"--publish", "8104:8080", images.Probe)
	c.On(t, 1, "node", "update", "--availability", "active", "node3")
	if got := c.spread(t, "wide"); got != "node1=3 node2=3" {
		t.Fatalf("before: %s", got)
	}
	stop := lab.StartLoad(t, 8104, "/", 1, 2, 3)
	out := c.On(t, 1, "service", "rebalance", "wide")
	c.spreadBecomes(t, "wide", "node1=2 node2=2 node3=2")
	lab.CheckFailures(t, stop(), time.Now().Add(-time.Hour))
	if t.Failed() {
		t.Log(out)
	}
	kept := 0
	for _, x := range c.tasks(t, "wide") {
		if x.DesiredState == swarm.TaskStateShutdown {
			kept++
		}
	}
	if kept != 2 {
		t.Errorf("%d tasks were replaced, want the fewest possible: 2", kept)
	}
	if out := c.On(t, 1, "service", "rebalance", "wide"); !strings.Contains(out, "balanced") {
		t.Errorf("a second time: %s", out)
	}
	c.On(t, 1, "service", "rm", "wide")
}
