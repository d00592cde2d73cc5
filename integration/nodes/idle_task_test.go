package nodes

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const (
	idleReplicas = 10
	// checksFile grows by a byte with each health check of its task. It is not on a disk.
	checksFile = "/dev/shm/checks"
)

// measureTasks measures idle tasks on a single node of each candidate, first without health checks, and then with them.
func measureTasks(b *testing.B) idleTable {
	window := cmp.Or(*idleWindow, 30*time.Second)
	nodes := startCandidates(b, 1)
	if !*idleAlone {
		nodes = append(nodes, startMeteredSwarm(b, lab.Binary(b), lab.DockerHost(b), 1))
	}
	for _, s := range nodes {
		s.On(1, "network", "create", "app")
	}
	const subject = "one task"
	plain := &idleRow{subject: subject, figure: "memory beside it, MiB", limit: memoryLimit, belowDocker: true}
	checked := &idleRow{
		subject: subject, figure: "the same with a health check, MiB", limit: memoryLimit, belowDocker: true,
	}
	count := &idleRow{subject: subject, figure: "processes beside it"}
	check := &idleRow{subject: subject, figure: "processor time of one health check, ms", limit: workLimit}

	without := runTasks(nodes, window, "--no-healthcheck")
	with := runTasks(nodes, window, "--health-interval", "1s", "--health-cmd", "echo >>"+checksFile)
	for i := range nodes {
		if with[i].checksPerSecond == 0 {
			b.Fatalf("no health check has run in %s", nodes[i].Nodes[0].Dir)
		}
		plain.values[i] = []float64{without[i].memory}
		checked.values[i] = []float64{with[i].memory}
		count.values[i] = []float64{without[i].processes}
		check.values[i] = []float64{1000 * (with[i].cores - without[i].cores) / with[i].checksPerSecond}
	}
	return idleTable{plain, checked, count, check}
}

// taskCost is the result of runTasks for a node.
type taskCost struct {
	memory, processes      float64 // beside one task
	cores, checksPerSecond float64 // of the whole node
}

// runTasks runs a service with these flags on all nodes at the same time, measures it, and removes it.
func runTasks(nodes []*meteredSwarm, window time.Duration, flags ...string) []taskCost {
	services := make([]*idleService, len(nodes))
	for i, s := range nodes {
		services[i] = startIdleService(s, flags)
	}
	<-time.After(window / 3)
	first := make([]taskCounters, len(nodes))
	for i, s := range services {
		first[i] = s.read()
	}
	costs := make([]taskCost, len(nodes))
	const samples = 7
	memory := make([][]float64, len(nodes))
	for range samples {
		<-time.After(window / samples)
		for i, s := range services {
			memory[i] = append(memory[i], lab.PrivateMiB(withoutPrograms(s.processes())))
		}
	}
	for i, s := range services {
		last := s.read()
		seconds := last.at.Sub(first[i].at).Seconds()
		costs[i] = taskCost{
			memory:          lab.Median(memory[i]) / idleReplicas,
			processes:       float64(len(withoutPrograms(s.processes()))) / idleReplicas,
			cores:           (last.processor - first[i].processor).Seconds() / seconds,
			checksPerSecond: float64(last.checks-first[i].checks) / seconds,
		}
	}
	for _, s := range services {
		s.remove()
	}
	return costs
}

// idleService is the only service of a single node.
type idleService struct {
	node   *meteredSwarm
	tasks  []swarm.Task
	before []int // the processes of the empty node
	// docker are the processes of the tasks on Docker, which are not in the node's control group.
	docker []int
}

func startIdleService(node *meteredSwarm, flags []string) *idleService {
	s := &idleService{node: node, before: node.meters[0].Processes(node.b)}
	create := []string{"service", "create", "--detach", "--name", "idle", "--network", "app", "--stop-signal", "KILL",
		"--replicas", fmt.Sprint(idleReplicas)}
	node.On(1, slices.Concat(create, flags, []string{images.Shell, "sleep", "1000000"})...)
	s.tasks = node.await(idleReplicas)
	if node.Engine != "" {
		s.docker = lab.DockerProcesses(node.b, lab.Connect(node.b, node.Engine), s.tasks)
	}
	return s
}

func (s *idleService) processes() []int {
	if s.docker != nil {
		return s.docker
	}
	return s.node.meters[0].AddedProcesses(s.node.b, s.before, s.tasks)
}

type taskCounters struct {
	at        time.Time
	processor time.Duration
	checks    int64
}

func (s *idleService) read() taskCounters {
	c := taskCounters{at: time.Now(), processor: s.node.meters[0].Total(s.node.b)}
	if s.docker != nil {
		c.processor += lab.ProcessorTime(s.docker) + lab.ProcessorTime(dockerDaemons())
	}
	for _, t := range s.tasks {
		if info, err := os.Stat(fmt.Sprint("/proc/", t.Status.ContainerStatus.PID, "/root", checksFile)); err == nil {
			c.checks += info.Size()
		}
	}
	return c
}

// remove removes the service, and waits until its programs have ended.
func (s *idleService) remove() {
	s.node.checkUndisturbed(s.tasks)
	pids := s.processes()
	s.node.On(1, "service", "rm", "idle")
	lab.Eventually(s.node.b, 2*time.Minute, "the end of the tasks' processes", func() error {
		left := slices.DeleteFunc(slices.Clone(pids), func(pid int) bool { return lab.Executable(pid) == "" })
		if len(left) >= idleReplicas { // a helper that all tasks share may stay
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
}

func dockerDaemons() (pids []int) {
	entries, _ := os.ReadDir("/proc") // the benchmark has read it before
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err == nil && slices.Contains([]string{"dockerd", "containerd"}, filepath.Base(lab.Executable(pid))) {
			pids = append(pids, pid)
		}
	}
	return pids
}
