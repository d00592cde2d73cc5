package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
)

// AddedProcesses returns the processes that a node has gained since it had those in before, by starting these tasks.
func (m ProcessorMeter) AddedProcesses(t testing.TB, before []int, tasks []swarm.Task) []int {
	t.Helper()
	added := slices.DeleteFunc(m.Processes(t), func(pid int) bool { return slices.Contains(before, pid) })
	for _, task := range tasks {
		if pid := task.Status.ContainerStatus.PID; !slices.Contains(added, pid) {
			t.Fatalf("process %d of task %s is not in %s: with systemd, containers have their own control groups",
				pid, task.ID, m.group)
		}
	}
	return added
}

// DockerProcesses returns the processes of tasks on Docker: those in their containers and their sandboxes, and
// containerd's shim for each.
func DockerProcesses(t testing.TB, engine *client.Client, tasks []swarm.Task) (pids []int) {
	t.Helper()
	add := func(id string) container.NetworkMode {
		c, err := engine.ContainerInspect(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if len(c.HostConfig.PortBindings) > 0 {
			t.Fatalf("%s publishes ports in Docker, whose docker-proxy would not be counted", c.Name)
		}
		fields := statFields(c.State.Pid)
		if len(fields) < 2 {
			t.Fatalf("%s has no process", c.Name)
		}
		shim, _ := strconv.Atoi(fields[1]) // the parent's ID
		pids = append(pids, Tree(shim)...)
		return c.HostConfig.NetworkMode
	}
	for _, task := range tasks {
		network := add(task.Status.ContainerStatus.ContainerID)
		add(network.ConnectedContainer())
	}
	slices.Sort(pids)
	return slices.Compact(pids)
}

// Tree returns the IDs of a process and its descendants.
func Tree(pid int) []int {
	pids := []int{pid}
	for _, child := range Children(pid) {
		pids = append(pids, Tree(child)...)
	}
	return pids
}

// Executable returns the path of the program that a process runs, or "" if it has ended.
func Executable(pid int) string {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return path
}

// ProportionalMiB returns the memory of processes (PSS). Each page is divided among the processes that share it.
func ProportionalMiB(pids []int) float64 { return rollupMiB(pids, "Pss:") }

// PrivateMiB is like ProportionalMiB, but leaves out the pages of files, which the kernel can drop.
func PrivateMiB(pids []int) float64 { return rollupMiB(pids, "Pss_Anon:", "Pss_Shmem:") }

func rollupMiB(pids []int, fields ...string) (sum float64) {
	for _, pid := range pids {
		for _, field := range fields {
			sum += procField(fmt.Sprintf("/proc/%d/smaps_rollup", pid), field)
		}
	}
	return sum / 1024
}

// WakeUps returns how often each thread of some processes has gone to sleep so far, by the thread's ID.
func WakeUps(pids []int) map[string]float64 {
	counts := map[string]float64{}
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is valid
		for _, dir := range threads {
			counts[filepath.Base(dir)] = procField(filepath.Join(dir, "status"), "voluntary_ctxt_switches:")
		}
	}
	return counts
}

// procField returns a field in a file of a process, or 0 if the process has ended.
func procField(path, field string) (value float64) {
	text, _ := os.ReadFile(path)
	_, rest, _ := strings.Cut(string(text), "\n"+field)
	_, _ = fmt.Sscan(rest, &value)
	return value
}

// Sent returns the bytes that machine i has sent over its cable so far, with all headers.
func (s *Machines) Sent(i int) float64 {
	s.T.Helper()
	out := must(s.T, "ip", nil, "netns", "exec", fmt.Sprintf("%s-%d", s.Tag, i),
		"cat", "/sys/class/net/eth0/statistics/tx_bytes")
	sent, err := strconv.ParseFloat(strings.TrimSpace(out), 64)
	if err != nil {
		s.T.Fatal(err)
	}
	return sent
}

// OwnBinaries gives each node a copy of the program that is not cached yet. As on separate machines, the nodes then
// share no memory, and each one's control group is charged for the pages that it reads.
func (s *Machines) OwnBinaries() {
	s.T.Helper()
	for _, n := range s.Nodes {
		n.Binary = filepath.Join(n.Dir, "bin", "meshswarm")
		must(s.T, "install", nil, "-D", s.Binary, n.Binary)
		must(s.T, "dd", nil, "of="+n.Binary, "oflag=nocache", "conv=notrunc,fdatasync", "count=0")
	}
}
