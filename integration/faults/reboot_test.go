package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestReboot: tasks that have ended with their machine are replaced, whatever their exit code and their attempts are.
// Docker stops them in order. The built-in engine loses its power.
func TestReboot(t *testing.T) {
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
					cutPower(t, n)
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

// cutPower kills a node, and then the processes that watch its containers, with all below them.
func cutPower(t *testing.T, n *lab.SoleNode) {
	t.Helper()
	n.End(t, syscall.SIGKILL)
	var pids []int
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range lines {
		if line, _ := os.ReadFile(path); strings.Contains(string(line), n.Dir+"/") {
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

// TestJoinOfMember: a node that has a swarm of its own does not pretend to have joined another.
func TestJoinOfMember(t *testing.T) {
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
