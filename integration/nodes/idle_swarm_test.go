package nodes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// idleStack is the Compose file of a stack. Its arguments are the image, the stack's name and its version.
const idleStack = `
x-common: &common
  image: %s
  environment: {VERSION: "%[3]d"}
  stop_grace_period: 2s # busybox ignores SIGTERM as the first process
volumes:
  data:
services:
  web:
    <<: *common
    command: [httpd, -f, -p, "8080", -h, /etc]
    x-web: %[2]s.test:8080
    deploy: {replicas: 2}
    healthcheck: {test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8080/passwd"], interval: 10s}
  worker:
    <<: *common
    command: [sleep, "1000000"]
    deploy: {resources: {limits: {memory: 128M}}}
    healthcheck: {test: [CMD, "true"], interval: 30s}
  store:
    <<: *common
    command: [sh, -c, "echo $$VERSION >/data/version && exec sleep 1000000"]
    volumes: ["data:/data"]
`

// Every third stack has one of these additions.
const (
	withCopy = "    x-copies: 1\n"
	withJob  = `jobs:
  tick:
    <<: *common
    command: [echo, tick]
    triggers: {schedule: [{cron: "* * * * *"}]}
`
)

const tasksPerStack = 4

// stacksFor returns the number of stacks that have so many services. Three stacks have ten, with their job.
func stacksFor(services int) int { return services * 3 / 10 }

func stackName(i int) string { return fmt.Sprint("app", i) }

// idleSwarm is a swarm of managers with the built-in engine, and with the image of its tasks.
type idleSwarm struct {
	*lab.Machines
	b *testing.B
}

// startIdleSwarm starts the nodes under an account without privileges, unless they use Docker.
func startIdleSwarm(b *testing.B, s *lab.Machines) idleSwarm {
	s.OwnBinaries()
	imageHost := s.Engine
	if s.Engine == "" {
		s.WithoutPrivileges()
		imageHost = s.Nodes[0].Host
		for _, n := range s.Nodes {
			n.Flags = []string{"--oci-runtime", "native"}
		}
	}
	s.Swarm(len(s.Nodes))
	s.On(1, "swarm", "update", "--web-http-port", lab.HTTPPort, "--web-https-port", lab.HTTPSPort)
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: b.Output()}
	if err := builder.Ensure(b.Context(), lab.Connect(b, imageHost), images.Shell); err != nil {
		b.Fatal(err)
	}
	return idleSwarm{s, b}
}

// deploy deploys a version of stack i. It may be called from any goroutine.
func (s idleSwarm) deploy(i, version int, flags ...string) error {
	name := stackName(i)
	text := fmt.Sprintf(idleStack, images.Shell, name, version) + []string{withJob, withCopy, ""}[i%3]
	file := filepath.Join(s.Nodes[0].Dir, name+".yaml")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		return err
	}
	args := slices.Concat([]string{"-H", s.Nodes[0].Host, "deploy", "--compose-file", file}, flags, []string{name})
	if out, err := lab.Command(s.Binary, nil, args...); err != nil {
		return fmt.Errorf("deploy %s: %w\n%s", name, err, out)
	}
	return nil
}

// deployAll begins the first deploy of so many stacks.
func (s idleSwarm) deployAll(stacks int) {
	for i := range stacks {
		if err := s.deploy(i, 0, "--detach"); err != nil {
			s.b.Fatal(err)
		}
	}
}

func (s idleSwarm) tasks() []swarm.Task {
	all, err := s.Nodes[0].API.TaskList(s.b.Context(), swarm.TaskListOptions{})
	if err != nil {
		s.b.Fatal(err)
	}
	return all
}

func isJobRun(t swarm.Task) bool { return t.JobIteration != nil }

// running returns the running tasks, apart from those of jobs.
func (s idleSwarm) running() []swarm.Task {
	return slices.DeleteFunc(s.tasks(), func(t swarm.Task) bool { return !isRunning(t) || isJobRun(t) })
}

// await waits until count tasks run, and returns them. It asks rarely, because the list is long.
func (s idleSwarm) await(count int) []swarm.Task {
	for deadline := time.Now().Add(10 * time.Minute); ; <-time.After(2 * time.Second) {
		tasks := s.running()
		if len(tasks) == count {
			return tasks
		}
		if time.Now().After(deadline) {
			s.b.Fatalf("%d of %d tasks run:\n%s", len(tasks), count, s.On(1, "status"))
		}
	}
}

// checkUndisturbed fails the benchmark if the swarm was not idle after all.
func (s idleSwarm) checkUndisturbed(before []swarm.Task) {
	now := s.running()
	for _, t := range before {
		if !slices.ContainsFunc(now, func(other swarm.Task) bool { return other.ID == t.ID }) {
			s.b.Errorf("task %s has ended during the measurement", t.ID)
		}
	}
}

// withoutPrograms leaves out the processes that run the tasks' own program. All others count as the node's.
func withoutPrograms(pids []int) []int {
	return slices.DeleteFunc(slices.Clone(pids), func(pid int) bool {
		return strings.HasSuffix(lab.Executable(pid), "/bin/busybox")
	})
}

// meteredSwarm is an idleSwarm with a meter and a disk for each node.
type meteredSwarm struct {
	idleSwarm
	meters []lab.ProcessorMeter
	disks  []lab.Disk
}

// startMeteredSwarm starts nodes with a program. An empty engine stands for the built-in one.
func startMeteredSwarm(b *testing.B, program, engine string, nodes int) *meteredSwarm {
	m := new(meteredSwarm)
	for range nodes {
		m.meters = append(m.meters, lab.NewProcessorMeter(b))
	}
	s := lab.NewMachinesWithEngines(b, nodes)
	s.Binary, s.Engine = program, engine
	for i, n := range s.Nodes {
		n.Wrapper = m.meters[i].Wrapper()
		m.disks = append(m.disks, s.MountDisk(n.Number))
	}
	m.idleSwarm = startIdleSwarm(b, s)
	return m
}
