package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestReboot: tasks that have ended with their machine are replaced, whatever their exit code and their attempts are.
// Docker stops them in order. The built-in engine loses its power.
func TestReboot(t *testing.T) {
	skiptest.NotInCI(t)
	for _, engine := range []string{"docker", "builtin"} {
		t.Run(engine, func(t *testing.T) {
			host := &lab.Lab{Binary: lab.Binary(t), Engine: lab.DockerHost(t)}
			n := lab.NewSoleNode(t, host)
			if flags := []string{"--listen-addr", "127.0.0.82"}; engine == "docker" {
				n.Up(t, append(flags, "--docker-host", host.Engine)...)
			} else {
				n.Up(t, append(flags, "--runtime", "builtin")...)
				lab.ImportImage(t, n.Host, images.Probe)
			}
			n.Do(t, "service", "create", lab.Unwatched, "--name", "onf", "--restart-condition", "on-failure",
				images.Probe)
			n.Do(t, "service", "create", lab.Unwatched, "--name", "att", "--restart-max-attempts", "1", images.Probe)
			filter := "label=meshswarm.node=" + n.Do(t, "node", "ls", "-q")
			running := func() []string {
				return strings.Fields(n.Do(t, "service", "ps", "-q", "--filter", "desired-state=running", "onf", "att"))
			}
			for range 2 {
				before := running()
				if engine == "docker" {
					n.Terminate(t)
					all := strings.Fields(host.OnEngine(t, "ps", "-q", "--filter", filter))
					host.OnEngine(t, append([]string{"stop"}, all...)...)
				} else {
					n.End(t, syscall.SIGKILL)
					killContainers(t, n.Dir)
				}
				n.Up(t)
				lab.Eventually(t, time.Minute, "new tasks", func() error {
					now := running()
					if len(now) != 2 || slices.Contains(before, now[0]) || slices.Contains(before, now[1]) {
						return errors.New(n.Do(t, "service", "ps", "--no-trunc", "onf", "att"))
					}
					out := n.Do(t, "status")
					if strings.Count(out, "runs 1 of 1 tasks, and one was replaced: it was stopped with") != 2 {
						return errors.New(out)
					}
					return nil
				})
			}
		})
	}
}

// TestRebootWithoutLeader: a worker and its manager lose their power, and only the worker boots. It serves what is safe
// to start, and says what waits. The manager then adopts those tasks, and replaces the others.
func TestRebootWithoutLeader(t *testing.T) {
	s := lab.NewMachines(t, 2)
	worker := s.Nodes[1]
	worker.Builtin = true
	s.Swarm(1)
	lab.ImportImage(t, worker.Host, images.Probe)
	s.On(1, "swarm", "update", "--dispatcher-heartbeat", "1m")
	create := func(name string, flags ...string) {
		s.On(1, slices.Concat([]string{"service", "create", lab.Unwatched, "--name", name, "--stop-grace-period", "0s",
			"--restart-delay", "1ms", "--constraint", "node.role==worker"}, flags, []string{images.Probe})...)
	}
	create("site", "--web", "site.test:8080,http")
	create("db", "--mount", "source=data,target=/data", "--publish", "8090:8080",
		"--publish", "mode=host,published=8091,target=8080")
	create("queue")
	serves := func(when string) {
		t.Helper()
		lab.Eventually(t, time.Minute, "answers "+when, func() error {
			return errors.Join(getSite(s, 2, "80"), getSite(s, 2, "8090"), getSite(s, 2, "8091"))
		})
	}
	tasks := func(services ...string) string {
		return s.On(1, append([]string{"service", "ps", "--format", "{{.ID}} {{.DesiredState}}"}, services...)...)
	}
	serves("with a leader")
	safe, queue := tasks("site", "db"), s.On(1, "service", "ps", "--format", "{{.ID}}", "queue")
	// A node saves the news that its tasks serve up to a second later, and when it is terminated.
	s.Kill(1)
	terminate(t, s, 2)
	killContainers(t, worker.Dir)

	const waits = "    queue.1: it serves no site, and may have been replaced on another node"
	if out, err := s.Up(2); err != nil || !strings.Contains(out, "These tasks of this node do not run:") {
		t.Errorf("up: %v\n%s", err, out)
	}
	lab.Eventually(t, time.Minute, "only the task that has to wait", func() error {
		if out := s.On(2, "status"); !strings.HasSuffix(out, "do not run:\n"+waits) {
			return errors.New(out)
		}
		return nil
	})
	serves("without a leader")

	s.Start(1)
	lab.Eventually(t, time.Minute, "a new task in place of the one that has waited", func() error {
		out := s.On(1, "service", "ps", "--filter", "desired-state=running", "--format", "{{.ID}} {{.CurrentState}}",
			"queue")
		if strings.Contains(out, queue) || !strings.Contains(out, "Running") {
			return errors.New(out)
		}
		return nil
	})
	if now := tasks("site", "db"); now != safe {
		t.Errorf("the tasks are:\n%s\nand were:\n%s", now, safe)
	}
	serves("when the leader is back")
}

// getSite requests site.test from a port of a node, and expects a task's answer.
func getSite(s *lab.Machines, node int, port string) error {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return s.Dial(ctx, 0, network, net.JoinHostPort(lab.MachineAddr(node), port))
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: dial}
	client := http.Client{Timeout: 5 * time.Second, Transport: transport}
	resp, err := client.Get("http://site.test/")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("port %s: %s", port, resp.Status)
	}
	return nil
}

// terminate ends a node's process in order. Its containers continue.
func terminate(t *testing.T, s *lab.Machines, i int) {
	t.Helper()
	node := lab.SoleNode{Lab: &lab.Lab{Binary: s.Binary}, Dir: s.Nodes[i-1].Dir, Host: s.Nodes[i-1].Host}
	node.Terminate(t)
}

// killContainers kills the processes that watch the containers of a node that has ended, with all below them.
func killContainers(t *testing.T, dir string) {
	t.Helper()
	var pids []int
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range lines {
		if line, _ := os.ReadFile(path); strings.Contains(string(line), dir+"/") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			pids = append(pids, pid)
		}
	}
	for i := 0; i < len(pids); i++ {
		_ = syscall.Kill(pids[i], syscall.SIGSTOP) // so that none records the end of another
		pids = append(pids, lab.Children(pids[i])...)
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may be gone
	}
	lab.Eventually(t, time.Minute, "the end of the containers", func() error {
		for _, pid := range pids {
			if syscall.Kill(pid, 0) == nil && !lab.Zombie(pid) {
				return fmt.Errorf("process %d still exists", pid)
			}
		}
		return nil
	})
}

// TestJoinOfMember: a node that has a swarm of its own does not claim to have joined another.
func TestJoinOfMember(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.Shared(t)
	n := lab.NewSoleNode(t, l)
	n.Up(t, "--listen-addr", "127.0.0.83", "--docker-host", l.Engine)
	defer n.Up(t)
	for _, state := range []string{"runs", "is down"} {
		out, err := l.Run("up", "--detach", "--data-dir", filepath.Join(n.Dir, "d"), "--join", lab.Addr(1)+":2377",
			"--token", strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker")))
		if err == nil || !strings.Contains(out, "leave --force") {
			t.Errorf("while it %s: %v\n%s", state, err, out)
		}
		if state == "runs" {
			n.Terminate(t)
		}
	}
}

// TestManagerMoves: the only manager gets another address while it runs. The worker keeps its task.
func TestManagerMoves(t *testing.T) {
	s := lab.NewMachines(t, 2)
	s.Start(1)
	s.Join(2, "worker", lab.MachineAddr(1)+":2377")
	s.On(1, "service", "create", lab.Unwatched, "--name", "stays", "--constraint", "node.role==worker", images.Probe)
	tasks := func() string { return s.On(1, "service", "ps", "--format", "{{.ID}} {{.DesiredState}}", "stays") }
	before := tasks()
	s.Address(1, lab.MachineAddr(11))
	lab.Eventually(t, time.Minute, "the worker's session", func() error {
		if log := s.On(2, "node", "logs", "self"); !strings.Contains(log, "addr="+lab.MachineAddr(11)+":2377") {
			return errors.New(log)
		}
		return nil
	})
	if now := tasks(); now != before {
		t.Errorf("the tasks are:\n%s\nand were:\n%s", now, before)
	}
}
