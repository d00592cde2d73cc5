package managers

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const (
	managerCount = 3
	// giveUpAfter is the result of a measurement whose event never came.
	giveUpAfter = time.Minute
	// settleTime outlasts the grace periods that follow an election or a join.
	settleTime = 10 * time.Second
)

// throttledSwarm is a swarm with default settings on machines that can be slowed down. Node 1 leads at first.
type throttledSwarm struct {
	*lab.Machines
	b         *testing.B
	throttles []*lab.Throttle
	ids       []string
	tasks     int
}

// newThrottledSwarm starts three managers, further workers, and services with one task each.
func newThrottledSwarm(b *testing.B, workers, services int) *throttledSwarm {
	if b.N > 1 {
		b.Fatal("each measurement needs a new swarm: use -benchtime 1x, and repeat it with -count")
	}
	s := &throttledSwarm{b: b, tasks: services}
	s.Machines, s.throttles = lab.NewThrottledMachines(b, managerCount+workers)
	s.Swarm(managerCount)
	for _, n := range s.Nodes {
		s.ids = append(s.ids, s.On(1, "node", "inspect", "--format", "{{.ID}}", fmt.Sprint("node", n.Number)))
	}
	if services > 0 {
		lab.ImportImage(b, s.Nodes[0].Host, images.Probe)
	}
	for i := range services {
		s.On(1, "service", "create", "--detach", "--name", fmt.Sprint("s", i), images.Probe)
	}
	if s.await(time.Now(), s.tasksRunWithout("")) >= giveUpAfter {
		b.Fatal("the tasks do not start")
	}
	<-time.After(settleTime)
	if s.leaders() != 1 {
		b.Fatal("the machine is too busy: the leader has changed already")
	}
	return s
}

// await returns the time from began until done reports true, or giveUpAfter.
func (s *throttledSwarm) await(began time.Time, done func(context.Context) bool) time.Duration {
	ctx, cancel := context.WithDeadline(s.b.Context(), began.Add(giveUpAfter))
	defer cancel()
	for ctx.Err() == nil && !done(ctx) {
		<-time.After(20 * time.Millisecond)
	}
	return min(time.Since(began), giveUpAfter)
}

func (s *throttledSwarm) acceptsWrite(ctx context.Context) bool {
	spec := swarm.ConfigSpec{Name: rand.Text(), Data: []byte("x")}
	_, err := s.Nodes[1].API.ConfigCreate(ctx, spec)
	return err == nil
}

// tasksRunWithout returns the condition that every service has a running task on another node than this one.
func (s *throttledSwarm) tasksRunWithout(nodeID string) func(context.Context) bool {
	return func(ctx context.Context) bool {
		tasks, err := s.Nodes[1].API.TaskList(ctx, swarm.TaskListOptions{})
		running := map[string]bool{}
		for _, t := range tasks {
			if t.NodeID != nodeID && t.Status.State == swarm.TaskStateRunning {
				running[t.ServiceID] = true
			}
		}
		return err == nil && len(running) == s.tasks
	}
}

// logged counts the matches of a pattern in the managers' logs.
func (s *throttledSwarm) logged(pattern string) (count int) {
	for _, n := range s.Nodes[:managerCount] {
		log, err := os.ReadFile(filepath.Join(n.Dir, "d", "log"))
		if err != nil {
			s.b.Fatal(err)
		}
		count += len(regexp.MustCompile(pattern).FindAll(log, -1))
	}
	return count
}

// leaders returns how many elections have been won, including the first.
func (s *throttledSwarm) leaders() int { return s.logged(`msg="became leader"`) }

// markedDown returns how many of the nodes a leader has ever marked as down.
func (s *throttledSwarm) markedDown(ids []string) int {
	stayedUp := func(id string) bool { return s.logged(`level=WARN msg="node is down".* node=`+id) == 0 }
	return len(slices.DeleteFunc(slices.Clone(ids), stayedUp))
}

// BenchmarkSlowDisks limits each manager's disk to 4 writes a second, and kills and restarts the leader. It reports the
// times to a new leader and to an accepted write, and how many leaders there are within a minute.
func BenchmarkSlowDisks(b *testing.B) {
	s := newThrottledSwarm(b, 0, 0)
	for _, throttle := range s.throttles {
		throttle.LimitWrites(4)
	}
	began := time.Now()
	s.KillAgent(1)
	restarted := make(chan struct{})
	go func() {
		defer close(restarted)
		if out, err := s.Up(1); err != nil {
			b.Logf("restart node1: %v %s", err, out)
		}
	}()
	elected := s.await(began, func(context.Context) bool { return s.leaders() > 1 })
	b.ReportMetric(elected.Seconds(), "s/leader")
	b.ReportMetric(s.await(began, s.acceptsWrite).Seconds(), "s/write")
	<-time.After(giveUpAfter - time.Since(began))
	b.ReportMetric(float64(s.leaders()-1), "leaders")
	b.ReportMetric(float64(s.markedDown(s.ids[1:])), "healthy-down")
	for _, throttle := range s.throttles {
		throttle.Lift()
	}
	<-restarted
}

// compete runs busy loops within the leader's limits until another manager leads, or ctx ends.
func (s *throttledSwarm) compete(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	loop := slices.Concat(s.Nodes[0].Wrapper, []string{"sh", "-c", "while kill -0 $PPID; do :; done"})
	for ctx.Err() == nil && s.leaders() == 1 {
		loops.Go(func() { _ = exec.CommandContext(ctx, loop[0], loop[1:]...).Run() }) // it ends by being killed
		<-time.After(200 * time.Millisecond)
	}
}

// BenchmarkStalledLeader limits the leader's machine to 2% of a core, and makes its disk hang for 12 s. It reports how
// many of the four other nodes are marked as down. The result counts only if there is a new leader.
func BenchmarkStalledLeader(b *testing.B) {
	s := newThrottledSwarm(b, 2, 10)
	s.throttles[0].LimitProcessor(2)
	endStall := s.throttles[0].StallDisk()
	stall, cancel := context.WithTimeout(b.Context(), 12*time.Second)
	defer cancel()
	go s.acceptsWrite(stall) // makes the leader wait for its disk
	s.compete(stall)         // an idle leader gets by with 2%
	<-stall.Done()
	endStall()
	<-time.After(settleTime)
	b.ReportMetric(float64(s.leaders()-1), "leaders")
	b.ReportMetric(float64(s.markedDown(s.ids[1:])), "healthy-down")
}

// BenchmarkKilledNode kills a node of a swarm without limits. It reports the times until a write is accepted, and until
// the node's tasks run elsewhere.
func BenchmarkKilledNode(b *testing.B) {
	kill := func(node int) func(*testing.B) {
		return func(b *testing.B) {
			s := newThrottledSwarm(b, 1, 8)
			moved := s.tasksRunWithout(s.ids[node-1])
			if moved(b.Context()) {
				b.Fatal("the node has no task")
			}
			began := time.Now()
			s.KillAgent(node)
			b.ReportMetric(s.await(began, s.acceptsWrite).Seconds(), "s/write")
			b.ReportMetric(s.await(began, moved).Seconds(), "s/tasks")
		}
	}
	b.Run("leader", kill(1))
	b.Run("worker", kill(managerCount+1))
}
