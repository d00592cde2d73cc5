package nodes

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// costlyCheck works for about 50 ms, like a check that starts an interpreter, and hangs if the task is stopped.
// Forty checks of a small static program would still be on time with a tenth of a core.
const costlyCheck = `i=0; while [ $i -lt 30000 ]; do i=$((i+1)); done
read -r _ _ state _ </proc/1/stat; [ $state != T ] || sleep 3600`

var starvedNode = regexp.MustCompile(`\S+ is short of processor time`)

// BenchmarkThrottledNodes limits nodes with 40 idle tasks each to a tenth of a core for 90 s, while one task hangs.
// They are two workers of a manager without limits, or three managers. `make bench-overload` runs it.
func BenchmarkThrottledNodes(b *testing.B) {
	b.Run("workers", func(b *testing.B) { throttleNodes(b, 1) })
	b.Run("managers", func(b *testing.B) { throttleNodes(b, 3) })
}

func throttleNodes(b *testing.B, managers int) {
	const tasksPerNode, percent, lasts = 40, 10, 90 * time.Second
	s, throttles := lab.NewThrottledMachines(b, 3)
	s.Swarm(managers)
	if managers == 1 {
		s.On(1, "node", "update", "--availability", "drain", s.On(1, "status", "--format", "{{.Node.ID}}"))
		throttles = throttles[1:]
	}
	node := lab.Connect(b, s.Nodes[0].Host)
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: b.Output()}
	if err := builder.Ensure(b.Context(), node, images.Tools); err != nil {
		b.Fatal(err)
	}
	replicas := tasksPerNode * len(throttles)
	s.On(1, "service", "create", "--detach", "--name", "idle", "--replicas", fmt.Sprint(replicas),
		"--health-interval", "10s", "--health-timeout", "5s", "--health-retries", "3", "--health-start-period", "2m",
		"--health-cmd", costlyCheck, "--stop-signal", "KILL", images.Tools, "sleep", "3600")
	before := awaitRunning(b, node, replicas, "")
	hanging, healthy := before[0], before[1:]
	pid := hanging.Status.ContainerStatus.PID
	if pid <= 1 {
		b.Fatalf("task %s has no process", hanging.ID)
	}
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		b.Fatal(err)
	}

	began := time.Now()
	for _, th := range throttles {
		th.LimitProcessor(percent)
	}
	named := map[string]bool{}
	var asking sync.WaitGroup
	asking.Go(func() {
		for time.Since(began) < lasts {
			out, _ := lab.Command(s.Binary, nil, "-H", s.Nodes[0].Host, "status")
			for _, warning := range starvedNode.FindAllString(out, -1) {
				named[warning] = true
			}
			if strings.Contains(out, "slow disk") {
				b.Errorf("status blames a disk:\n%s", out)
			}
			<-time.After(10 * time.Second)
		}
	})
	<-time.After(lasts)
	for _, th := range throttles {
		th.Lift()
	}
	asking.Wait()
	awaitRunning(b, node, replicas, hanging.ID)
	lab.Eventually(b, time.Minute, "no node counts as starved", func() error {
		if out := s.On(1, "status"); starvedNode.MatchString(out) {
			return errors.New(out)
		}
		return nil
	})

	killed := map[string]int{} // by cause
	lost := 0
	for _, t := range healthy {
		if now := inspectTask(b, node, t.ID); !isRunning(now) {
			killed[cmp.Or(now.Status.Err, now.Status.Message)]++
			lost++
		}
	}
	ended := inspectTask(b, node, hanging.ID).Status.Timestamp.Sub(began)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(lost), "healthy-killed")
	b.ReportMetric(float64(len(named)), "nodes-named")
	b.ReportMetric(ended.Seconds(), "s-to-end-hanging")
	if lost > 0 || len(named) < len(throttles) {
		b.Errorf("status named %d of %d nodes, and %d of %d healthy tasks were killed: %v", len(named),
			len(throttles), lost, len(healthy), killed)
	}
}

func isRunning(t swarm.Task) bool {
	return t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning
}

func inspectTask(b *testing.B, node *client.Client, id string) swarm.Task {
	t, _, err := node.TaskInspectWithRaw(b.Context(), id)
	if err != nil {
		b.Fatal(err)
	}
	return t
}

// awaitRunning waits until count tasks run, apart from the one with the ID except, and returns them.
func awaitRunning(b *testing.B, node *client.Client, count int, except string) (tasks []swarm.Task) {
	lab.Eventually(b, 3*time.Minute, "all tasks run", func() error {
		all, err := node.TaskList(b.Context(), swarm.TaskListOptions{})
		tasks = slices.DeleteFunc(all, func(t swarm.Task) bool { return !isRunning(t) || t.ID == except })
		if err == nil && len(tasks) != count {
			return fmt.Errorf("%d of %d", len(tasks), count)
		}
		return err
	})
	return tasks
}
