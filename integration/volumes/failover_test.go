package volumes

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// failoverWait is the shortest that a label may set.
const failoverWait = 5 * time.Second

// volumeName returns a new name. The volume and its forks are removed after the nodes that the test starts later.
func volumeName(t *testing.T) string {
	name, env := "meshswarm-test-"+state.NewID(), []string{"DOCKER_HOST=" + lab.EngineHost(t)}
	t.Cleanup(func() {
		lab.Eventually(t, time.Minute, "the removal of the volumes", func() error {
			list, err := lab.Command("docker", env, "volume", "ls", "--quiet", "--filter", "name="+name)
			if names := strings.Fields(list); err == nil && len(names) > 0 {
				_, err = lab.Command("docker", env, append([]string{"volume", "rm"}, names...)...)
			}
			return err
		})
	})
	return name
}

// counting is a swarm of a manager and two workers, with a Redis that counts in a volume.
type counting struct {
	*lab.Machines
	volume  string
	engines map[int]string
}

// ask sends Redis a command through the published port of a node, from that node's own machine.
func (c counting) ask(node int, command string) (n int, err error) {
	conn, err := c.Dial(context.Background(), node, "tcp", lab.MachineAddr(node)+":6379")
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	fmt.Fprintf(conn, "%s\r\n", command)
	_, err = fmt.Fscanf(bufio.NewReader(conn), ":%d", &n)
	return n, err
}

// count raises the counter through a node, as soon as that works.
func (c counting) count(t *testing.T, node int) (n int) {
	t.Helper()
	lab.Eventually(t, 2*time.Minute, fmt.Sprint("an answer through node", node), func() (err error) {
		n, err = c.ask(node, "INCR n")
		return err
	})
	return n
}

// await waits until the volume's set is as wanted, and returns the numbers of its holder and the other worker.
func (c counting) await(t *testing.T, what string, ok func(s *state.VolumeSet) bool) (holder, other int) {
	t.Helper()
	var s state.VolumeSet
	lab.Eventually(t, 2*time.Minute, what, func() (err error) {
		if s, err = api.New(c.Nodes[0].API).VolumeSet(t.Context(), c.volume); err == nil && !ok(&s) {
			err = fmt.Errorf("%+v, change %+v, last %+v", s, s.Change, s.Last)
		}
		return err
	})
	if c.On(1, "node", "inspect", "--format", "{{.Description.Hostname}}", s.Holder) == "node2" {
		return 2, 3
	}
	return 3, 2
}

// copied waits until a failover would have all that was written so far.
func (c counting) copied(t *testing.T) (holder, keeper int) {
	t.Helper()
	since := time.Now()
	return c.await(t, "a new copy", func(s *state.VolumeSet) bool {
		return len(s.Obeyed.Keepers) == 1 && s.Obeyed.Wait > 0 && len(s.Former) == 0 && s.Change == nil &&
			s.Copy(s.Keepers[0]).Taken.After(since)
	})
}

// lastAnswer counts through a node until stop is called, which returns when the last answered request was sent.
func (c counting) lastAnswer(t *testing.T, node int) (stop func() (sent time.Time, n int)) {
	ctx, cancel := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	var last time.Time
	var highest int
	asking.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for ; ctx.Err() == nil; <-tick.C {
			sent := time.Now()
			if n, err := c.ask(node, "INCR n"); err == nil {
				last, highest = sent, n
			}
		}
	})
	t.Cleanup(asking.Wait)
	return func() (time.Time, int) {
		cancel()
		asking.Wait()
		return last, highest
	}
}

func (c counting) log(t *testing.T, node int) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(c.Nodes[node-1].Dir, "d", "log"))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestFailover follows one database through the loss of its manager, a move, a partition, a stopped agent, an
// upgrade, a restart and planned stops.
func TestFailover(t *testing.T) {
	c := counting{volume: volumeName(t),
		Machines: lab.NewMachines(t, 3)}
	archive := filepath.Join(t.TempDir(), "image.tar")
	out, err := lab.Command("docker", []string{"DOCKER_HOST=" + c.Engine}, "save", "--output", archive, images.Redis)
	if err != nil {
		t.Fatal(out, err)
	}
	c.Binary = lab.InstallCopy(t, c.Binary)
	// Each node needs volumes of its own: node2 has the engine under test, and the others their built-in ones.
	c.engines, c.Engine = map[int]string{2: c.Engine}, ""
	c.Start(1, "--advertise-addr", lab.MachineAddr(1))
	for i := 2; i <= 3; i++ {
		c.Engine = c.engines[i]
		c.Join(i, "worker", lab.MachineAddr(1)+":2377", "--advertise-addr", lab.MachineAddr(i),
			"--metrics-addr", "127.0.0.1:9323")
	}
	c.On(1, "image", "load", "--input", archive)
	c.On(1, "service", "create", "--name", "db", "--detach", "--publish", "6379:6379", "--no-healthcheck",
		"--constraint", "node.role==worker", "--mount", "source="+c.volume+",target=/data", "--stop-grace-period", "1s",
		"--label", state.LabelVolumeCopies+"=1", "--label", state.LabelVolumeEvery+"=1s",
		"--label", state.LabelVolumePause+"=1m", "--label", fmt.Sprint(state.LabelVolumeFailover, "=", failoverWait),
		images.Redis, "--appendonly", "yes", "--appendfsync", "always")
	lab.ExpectProblem(t, health.CodeVolumeLeftover) // the forks of replaced holders
	c.count(t, 1)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"the manager is lost", c.loseManager}, {"a move", c.move},
		{"the holder is cut off", c.cutOff}, {"the holder's agent stands still", c.standStill},
		{"an upgrade", c.upgrade}, {"a restart without a lease", c.restart},
		{"the holder stops in order", c.stopHolder}, {"the only manager stops in order", c.stopManager},
		{"the service is removed", c.removeService},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// The keeper's promises keep the database serving, and the copies go on.
func (c counting) loseManager(t *testing.T) {
	holder, keeper := c.copied(t)
	headers := func() []string {
		found, _ := filepath.Glob(filepath.Join(c.Nodes[keeper-1].Dir, "d", "snapshots", "*", "*", "snapshots", "*"))
		return found
	}
	c.Signal(1, syscall.SIGSTOP)
	defer c.Signal(1, syscall.SIGCONT)
	for until := time.Now().Add(failoverWait); time.Now().Before(until); {
		c.count(t, holder)
	}
	before := fmt.Sprint(headers())
	lab.Eventually(t, time.Minute, "a copy without a manager", func() error {
		if fmt.Sprint(headers()) == before {
			return errors.New(before)
		}
		return nil
	})
	c.count(t, holder)
}

func (c counting) move(t *testing.T) {
	from, to := c.copied(t)
	stop := c.lastAnswer(t, from)
	t.Log(c.On(1, "volume", "move", c.volume, "--to", fmt.Sprint("node", to)))
	c.count(t, 1)
	_, answered := stop()
	if n := c.count(t, 1); n <= answered {
		t.Errorf("the counter is at %d after the move, and was at %d", n, answered)
	}
	if holder, _ := c.copied(t); holder != to {
		t.Errorf("node%d holds the volume, want node%d", holder, to)
	}
	on := c.On(1, "volume", "ls", "--filter", "name="+c.volume, "--format", "{{.Node}}")
	if on != fmt.Sprint("node", to) {
		t.Errorf("the volume is on %q", on)
	}
}

// Clients on the holder's own machine reach it until its lease ends. What they write meanwhile becomes a fork.
func (c counting) cutOff(t *testing.T) {
	written := c.count(t, 1)
	holder, keeper := c.copied(t)
	stop := c.lastAnswer(t, holder)
	c.PlugCable(holder, false)
	cut := time.Now()
	c.await(t, "the failover", func(s *state.VolumeSet) bool { return s.FormerOn(s.Keepers[0]) != nil })
	replaced := time.Now()
	if n := c.count(t, keeper); n <= written {
		t.Errorf("the counter is at %d after the failover, and was at %d in the copy", n, written)
	}
	t.Logf("serving again after %v", time.Since(cut))
	last, forked := stop()
	if !last.After(cut) || last.After(replaced) {
		t.Errorf("the old holder answered until %v after the cut, and was replaced after %v",
			last.Sub(cut), replaced.Sub(cut))
	}
	lab.Eventually(t, time.Minute, "the pause", func() error {
		if !strings.Contains(c.log(t, holder), "cut off and paused") {
			return errors.New("not in the log")
		}
		return nil
	})

	c.PlugCable(holder, true)
	var fork string
	c.await(t, "a fork", func(s *state.VolumeSet) bool {
		if len(s.Forks) == 1 {
			fork = s.Forks[0].Volume
		}
		return fork != ""
	})
	c.On(1, "volume", "prune", "--all", "--force", "--filter", "label=meshswarm.fork-of="+c.volume)
	c.On(1, "service", "create", "--name", "fork", "--detach", "--no-healthcheck",
		"--mount", "source="+fork+",target=/data", images.Redis, "--appendonly", "yes")
	lab.Eventually(t, time.Minute, "the counter in the fork", func() error {
		out, err := lab.Command(c.Binary, nil, "-H", c.Nodes[0].Host, "service", "exec", "fork", "/usr/bin/redis-cli",
			"INCR", "n")
		var n int
		_, _ = fmt.Sscan(out, &n)
		if err == nil && n > 0 && n <= forked {
			t.Fatalf("the fork's counter is at %d, and its clients have seen %d", n, forked)
		} else if n == 0 {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		return nil
	})
}

// An agent that continues after it has been replaced passes no packet, not even of a connection that was open.
func (c counting) standStill(t *testing.T) {
	holder, keeper := c.copied(t)
	conn, err := c.Dial(t.Context(), holder, "tcp", lab.MachineAddr(holder)+":6379")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	answers := bufio.NewReader(conn)
	fmt.Fprint(conn, "PING\r\n")
	if line, err := answers.ReadString('\n'); err != nil {
		t.Fatal(line, err)
	}
	c.Signal(holder, syscall.SIGSTOP)
	defer c.Signal(holder, syscall.SIGCONT)
	c.await(t, "the failover", func(s *state.VolumeSet) bool { return s.FormerOn(s.Keepers[0]) != nil })
	c.count(t, keeper)
	fmt.Fprint(conn, "INCR n\r\n")
	c.Signal(holder, syscall.SIGCONT)
	c.await(t, "a second fork", func(s *state.VolumeSet) bool { return len(s.Forks) == 2 })
	_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	if line, err := answers.ReadString('\n'); err == nil {
		t.Errorf("the old writer has answered %q", line)
	}
}

// The next agent inherits the lease, and drops no packet for the lack of one.
func (c counting) upgrade(t *testing.T) {
	c.On(1, "service", "update", "--detach", "--label-add", state.LabelVolumeFailover+"=10m", "db")
	holder, _ := c.await(t, "the longer wait", func(s *state.VolumeSet) bool { return s.Obeyed.Wait == 10*time.Minute })
	next := lab.InstallCopy(t, c.Binary)
	f, err := os.OpenFile(next, os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = f.Write([]byte{0}) // another build
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	c.count(t, holder)
	stop := c.lastAnswer(t, holder)
	t.Log(c.On(1, "upgrade", "--timeout", "2m", "--to", next, fmt.Sprint("node", holder)))
	stop()
	c.count(t, holder)
	if n := c.dropped(t, holder); n > 0 {
		t.Errorf("the new agent has fenced %d packets", n)
	}
}

// dropped returns how many packets a node's agent has dropped because their task was fenced.
func (c counting) dropped(t *testing.T, node int) (n int) {
	t.Helper()
	metrics, err := c.FetchFrom(node, "http://127.0.0.1:9323/metrics")
	_, count, _ := strings.Cut(metrics, `reason="fenced"}`)
	if _, missing := fmt.Sscan(count, &n); missing != nil {
		t.Fatalf("read the metrics of node%d: %v, %v", node, err, missing)
	}
	return n
}

// A restarted agent has no lease. Its task waits, and goes on when there is one.
func (c counting) restart(t *testing.T) {
	holder, _ := c.copied(t)
	before, pauses := c.count(t, holder), strings.Count(c.log(t, holder), "cut off and paused")
	c.PlugCable(holder, false)
	c.Kill(holder)
	c.Engine = c.engines[holder]
	var starting sync.WaitGroup
	defer starting.Wait()
	starting.Go(func() { _, _ = c.Up(holder) }) // it waits for a manager
	lab.Eventually(t, 2*time.Minute, "the pause", func() error {
		if _, err := c.ask(holder, "INCR n"); err == nil {
			t.Error("the task answers without a lease")
		}
		if strings.Count(c.log(t, holder), "cut off and paused") == pauses {
			return errors.New("not in the log")
		}
		return nil
	})
	c.PlugCable(holder, true)
	if n := c.count(t, holder); n <= before {
		t.Errorf("the counter is at %d, and was at %d", n, before)
	}
	c.await(t, "the same holder", func(s *state.VolumeSet) bool { return !s.Status.Fenced && len(s.Forks) == 2 })
}
