package services

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestTasks tests the life of a task in the engine: its container's configuration, when it counts as running, how it is
// stopped, and what follows its end.
func TestTasks(t *testing.T) {
	l := lab.New(t, 2, 1)
	l.On(t, 1, "network", "create", "app")
	l.Deploy(t, lab.Unwatched, "--name", "eye", "--network", "app", images.Probe)
	eye := l.AnyTask(t, "eye")

	for name, run := range map[string]func(*testing.T){
		"container": func(t *testing.T) { testContainer(t, l, eye) },
		"health":    func(t *testing.T) { testHealth(t, l, eye) },
		"stop":      func(t *testing.T) { testStop(t, l) }, "restart policy": func(t *testing.T) {
			testRestartPolicy(t,
				l)
		}, "update": func(t *testing.T) { testUpdate(t, l) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // they mostly wait, each for its own services
			run(t)
		})
	}
}

// ran returns when a task's container started and ended, by the clock of the engine, which all nodes share.
func ran(t *testing.T, c *client.Client, task swarm.Task) (start, end time.Time) {
	t.Helper()
	run, err := c.ContainerInspect(t.Context(), task.Status.ContainerStatus.ContainerID)
	if err != nil {
		t.Fatal(err)
	}
	start, err1 := time.Parse(time.RFC3339Nano, run.State.StartedAt)
	end, err2 := time.Parse(time.RFC3339Nano, run.State.FinishedAt)
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	return start, end
}

// testContainer: the container has Docker's labels and name. Its sandbox is listed only on request.
func testContainer(t *testing.T, l *lab.Lab, name string) {
	parts := strings.Split(name, ".")
	if len(parts) != 3 || parts[0] != "eye" || parts[1] != "1" {
		t.Fatalf("a container named %s, want service.slot.task", name)
	}
	node := strings.TrimSpace(l.Docker(t, 1, "inspect", "--type", "task", "--format", "{{.NodeID}} {{.ServiceID}}",
		parts[2]))
	for label, want := range map[string]string{
		"com.docker.swarm.task": "", "com.docker.swarm.task.id": parts[2], "com.docker.swarm.task.name": name,
		"com.docker.swarm.service.name": "eye",
		"com.docker.swarm.node.id":      strings.Fields(node)[0],
		"com.docker.swarm.service.id":   strings.Fields(node)[1],
		"meshswarm.task":                parts[2],
		"meshswarm.node":                strings.Fields(node)[0],
		"meshswarm.sandbox":             "<no value>",
	} {
		format := fmt.Sprintf("{{index .Config.Labels %q}}", label)
		got := strings.TrimSpace(l.OnEngine(t, "inspect", "--format", format, name))
		if got != want && (want != "<no value>" || got != "") {
			t.Errorf("label %s: %q, want %q", label, got, want)
		}
	}
	for filter, want := range map[string]int{
		"label=com.docker.swarm.task.id=" + parts[2]: 1,
		"label=meshswarm.task=" + parts[2]:           2,
		"label=meshswarm.sandbox=" + parts[2]:        1,
		"name=" + parts[2]:                           1,
	} {
		if out := strings.Fields(l.Docker(t, 1, "ps", "--filter", filter, "--format", "{{.Names}}")); len(out) != want {
			t.Errorf("docker ps --filter %s: %v, want %d containers", filter, out, want)
		}
	}
}

// testHealth: a task gets no requests before it is healthy, and is replaced when it becomes unhealthy.
func testHealth(t *testing.T, l *lab.Lab, eye string) {
	// The probe's image has no shell, which --health-cmd needs.
	c, err := client.NewClientWithOpts(client.WithHost(l.Socket(1)), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	one := uint64(1)
	health := &container.HealthConfig{Test: []string{"CMD", "/probe", "healthy", "/sick"}, Interval: time.Second,
		Timeout: time.Minute, Retries: 2}
	spec := swarm.ServiceSpec{
		Name: "well",
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: images.Probe, Healthcheck: health},
			Networks:      []swarm.NetworkAttachmentConfig{{Target: "app"}},
		},
		Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &one}},
		EndpointSpec: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{Protocol: "tcp", TargetPort: 8080,
			PublishedPort: 8101}}},
	}
	if _, err := c.ServiceCreate(t.Context(), spec, swarm.ServiceCreateOptions{}); err != nil {
		t.Fatal(err)
	}
	l.AwaitReplicas(t, time.Minute, "well", "1/1")
	first := l.AnyTask(t, "well")
	lab.AnswerOf(t, "http://127.0.0.2:8101/")
	l.OnEngine(t, "cp", "/etc/hostname", first+":/sick")
	l.PsShows(t, "well", "unhealthy container: the health check exited with 1")
	l.AwaitReplicas(t, time.Minute, "well", "1/1")
	if second := l.AnyTask(t, "well"); second == first {
		t.Errorf("%s is unhealthy and was not replaced", first)
	}

	// This one never becomes healthy, but may try for a long time.
	spec.Name = "dawn"
	health.Test, health.Retries = []string{"CMD", "/probe", "healthy", "/probe"}, 1000
	spec.EndpointSpec.Ports[0].PublishedPort = 8102
	if _, err := c.ServiceCreate(t.Context(), spec, swarm.ServiceCreateOptions{}); err != nil {
		t.Fatal(err)
	}
	l.PsShows(t, "dawn", "Starting")
	lab.Eventually(t, time.Minute, "a response of its program", func() error {
		if out := l.OnEngine(t, "logs", l.AnyTask(t, "dawn")); !strings.Contains(out, "serving") {
			return fmt.Errorf("it returned %q", out)
		}
		return nil
	})
	for i := 1; i <= 2; i++ {
		if out, err := lab.Fetch(fmt.Sprintf("http://%s:8102/", lab.Addr(i)), 5*time.Second); err == nil {
			t.Errorf("node%d forwards requests to a task that is not healthy: %s", i, out)
		}
	}
	lab.Eventually(t, time.Minute, "the VIP of a service without a healthy task refuses connections", func() error {
		if out := l.Probe(t, eye, "tcp", "dawn:8080"); out != "refused" {
			return errors.New(out)
		}
		return nil
	})
	for _, name := range []string{"tasks.dawn", "peers.dawn"} { // while none serves, both have those that start
		if out := l.Probe(t, eye, "lookup", name); !strings.Contains(out, "10.") {
			t.Errorf("%s: %s", name, out)
		}
	}
	l.PsShows(t, "dawn", "Starting")
	l.On(t, 1, "service", "rm", "dawn", "well")
}

// testStop: the service defines the stop signal and the grace period.
func testStop(t *testing.T, l *lab.Lab) {
	// A Go program exits with 2 after SIGQUIT, and this one with 0 after SIGTERM. It ignores SIGWINCH, so the engine
	// has to kill it, by default after 10 s.
	const grace = 11 * time.Second
	l.Deploy(t, lab.Unwatched, "--name", "quits", "--stop-signal", "SIGQUIT", images.Probe)
	l.Deploy(t, lab.Unwatched, "--name", "stays", "--stop-signal", "SIGWINCH", "--stop-grace-period", grace.String(),
		images.Probe)
	c := newCluster(t, l)
	for service, want := range map[string]int{"quits": 2, "stays": 137} {
		began := time.Now()
		// The service does not wait for the next task.
		l.On(t, 1, "service", "update", "--detach", "--stop-signal", "SIGKILL", service)
		var old swarm.Task
		lab.Eventually(t, time.Minute, service+" stopped", func() error {
			old = c.tasks(t, service)[0]
			if old.Status.State != swarm.TaskStateShutdown {
				return fmt.Errorf("it is %s", old.Status.State)
			}
			return nil
		})
		if _, end := ran(t, c.api, old); service == "stays" && end.Sub(began) < grace {
			t.Errorf("stays was killed after %v, before its grace period ended", end.Sub(began))
		}
		if code := old.Status.ContainerStatus.ExitCode; code != want {
			t.Errorf("%s ended with exit code %d, want %d", service, code, want)
		}
	}
	l.On(t, 1, "service", "rm", "quits", "stays")
}

// testRestartPolicy: what follows the end of a task.
func testRestartPolicy(t *testing.T, l *lab.Lab) {
	const delay = 2 * time.Second
	tests := map[string]struct {
		args, state, err string
		tasks            int
	}{
		"any": {"--restart-condition any --restart-max-attempts 2 " + images.Probe + " /probe fail 0", "complete",
			"", 3},
		"onfail-bad": {"--restart-condition on-failure --restart-max-attempts 1 " + images.Probe + " /probe fail 3",
			"failed", "task: non-zero exit (3)", 2},
		"onfail-good": {"--restart-condition on-failure " + images.Probe + " /probe fail 0", "complete", "", 1},
		"none": {"--restart-condition none " + images.Probe + " /probe fail 4", "failed",
			"task: non-zero exit (4)", 1},
	}
	c := newCluster(t, l)
	for name, tt := range tests {
		l.On(t, 1, append([]string{"service", "create", "--detach", "--name", name, "--restart-delay", delay.String()},
			strings.Fields(tt.args)...)...)
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			var tasks []swarm.Task
			look := func() error {
				tasks = c.tasks(t, name)
				n := len(tasks)
				if n != tt.tasks || string(tasks[n-1].Status.State) != tt.state ||
					tasks[n-1].DesiredState != swarm.TaskStateShutdown {
					return fmt.Errorf("%d tasks, want %d, the last one %s and given up", n, tt.tasks, tt.state)
				}
				return nil
			}
			lab.Eventually(t, time.Minute, "all its attempts", look)
			var ended time.Time
			for i, x := range tasks {
				if string(x.Status.State) != tt.state || x.Status.Err != tt.err || x.Slot != 1 ||
					x.DesiredState != swarm.TaskStateShutdown {
					t.Errorf("task %d: slot %d, %s %q, wanted %s; want %s %q", i, x.Slot, x.Status.State, x.Status.Err,
						x.DesiredState, tt.state, tt.err)
				}
				start, end := ran(t, c.api, x)
				if i > 0 && start.Sub(ended) < delay {
					t.Errorf("task %d started %v after the one before it ended, want a delay of %v", i,
						start.Sub(ended), delay)
				}
				ended = end
			}
			// No other task follows.
			if err := look(); err != nil {
				t.Error(err)
			}
		})
	}
	l.On(t, 1, "service", "rm", "any", "onfail-bad", "onfail-good", "none")
}

// testUpdate: after a change of the environment, arguments or image, the tasks restart one after another, and the
// service always responds. A changed label restarts none.
func testUpdate(t *testing.T, l *lab.Lab) {
	l.Deploy(t, lab.Unwatched, "--name", "web", "--replicas", "2", "--update-order", "stop-first",
		"--publish", "8103:8080",
		images.Web)
	running := func() []string {
		out := strings.Fields(l.On(t, 1, "service", "ps", "web", "--filter", "desired-state=running", "--no-trunc",
			"--format", "{{.ID}}"))
		slices.Sort(out)
		return out
	}
	before := running()
	l.On(t, 1, "service", "update", "--label-add", "x=y", "web")
	if after := running(); !slices.Equal(before, after) {
		t.Errorf("a label restarted tasks: %v, then %v", before, after)
	}
	const next = "meshswarm-test/tasks:next"
	l.OnEngine(t, "tag", images.Web, next)
	defer l.OnEngine(t, "rmi", next)
	stop := lab.StartLoad(t, 8103, "/name", 1, 2)
	for _, change := range [][]string{{"--env-add", "A=1"}, {"--args", "again"}, {"--image", next}} {
		before := running()
		out := l.On(t, 1, append(append([]string{"service", "update"}, change...), "web")...)
		after := running()
		if len(after) != 2 || slices.ContainsFunc(after, func(id string) bool { return slices.Contains(before, id) }) {
			t.Errorf("update %v: tasks %v, then %v\n%s", change, before, after, out)
		}
		out = l.On(t, 1, "service", "inspect", "--format", "{{.UpdateStatus.State}} {{.UpdateStatus.Message}}", "web")
		if strings.TrimSpace(out) != "completed update completed" {
			t.Errorf("update %v ended as %s", change, out)
		}
	}
	got := l.OnEngine(t, "inspect", "--format", "{{.Config.Image}} {{.Config.Env}} {{.Path}} {{.Args}}",
		l.AnyTask(t, "web"))
	want := next + " [A=1"
	if !strings.HasPrefix(got, want) || !strings.HasSuffix(strings.TrimSpace(got), "/web [again]") {
		t.Errorf("the updated task is %s", got)
	}
	lab.CheckFailures(t, stop(), time.Now().Add(-time.Hour)) // the service always responds
	l.On(t, 1, "service", "rm", "web")
}
