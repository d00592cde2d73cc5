package managers

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

var (
	scheduleKills  = flag.Int("schedule-kills", 2, "how often TestScheduleThroughLeaderKills kills the leader")
	scheduleWithin = flag.Duration("schedule-within", 0, "how late its runs may begin under a leader, if set")
)

// TestScheduleThroughLeaderKills kills the leader at different moments around the times of a schedule. Each time has
// exactly one run, with one task, which completes. The log says how late the runs began while there was a leader.
func TestScheduleThroughLeaderKills(t *testing.T) {
	const period = 6 * time.Second // a run has to be shorter, also beside other labs
	l := lab.New(t, 4, 3)
	l.DetectFailures(t)
	l.On(t, 1, "swarm", "update", "--task-history-limit", "-1")
	l.Deploy(t, "--name", "tick", "--mode", "replicated-job", "--constraint", "node.role==worker",
		"--schedule", "*/6 * * * * * concurrency=queue", images.Tools, "sh", "-c", "true")
	asked := 1 // a manager that lives
	await := func(what string, enough func(state.Runs) bool) (found state.Runs) {
		t.Helper()
		own := ownapi.New(lab.Connect(t, l.Socket(asked)))
		lab.Eventually(t, 2*time.Minute, what, func() error {
			all, err := own.Runs(t.Context())
			for _, found = range all {
				if enough(found) {
					return nil
				}
			}
			return fmt.Errorf("%+v: %w", all, lab.ErrOr(err))
		})
		return found
	}
	first := await("the first run", func(r state.Runs) bool { return r.Last.Exists() }).Last
	first.Due = first.Due.Add(-time.Duration(first.Iteration-1) * period)

	var leaderless [][2]time.Time
	for i := range *scheduleKills {
		leader := l.Leader(t, asked)
		asked = leader%3 + 1
		// From shortly before a time until its task is on its way, and every fifth between two times.
		offset := []time.Duration{0, 20, -20, 200, 2000}[i%5] * time.Millisecond
		<-time.After(time.Until(time.Now().Truncate(period).Add(period + offset)))
		killed := time.Now()
		l.Control(t, "kill", fmt.Sprint("node", leader))
		// The nodes' sessions follow the leader, so a run that has ended shows that the swarm works again.
		await("a run under the new leader", func(r state.Runs) bool {
			return r.Last.Started.After(killed) && r.Next.After(time.Now())
		})
		leaderless = append(leaderless, [2]time.Time{killed.Add(-time.Second), time.Now()})
		l.Control(t, "start", fmt.Sprint("node", leader))
		back := time.Now()
		await("a run with three managers", func(r state.Runs) bool { return r.Last.Due.After(back) })
	}

	last := await("a run", func(r state.Runs) bool { return r.Last.Exists() }).Last
	if want := first.Due.Add(time.Duration(last.Iteration-1) * period); !last.Due.Equal(want) {
		t.Errorf("run %d is for %s, want %s: a time was left out or repeated", last.Iteration, last.Due, want)
	}
	tasks, err := lab.Connect(t, l.Socket(asked)).TaskList(t.Context(), swarm.TaskListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var late []time.Duration
	for n := uint64(1); n <= last.Iteration; n++ {
		own := slices.DeleteFunc(slices.Clone(tasks), func(t swarm.Task) bool { return t.JobIteration.Index != n })
		if len(own) != 1 || own[0].Status.State != swarm.TaskStateComplete {
			t.Fatalf("run %d has the tasks %+v, want one that is complete", n, own)
		}
		due := first.Due.Add(time.Duration(n-1) * period)
		if own[0].CreatedAt.Before(due) {
			t.Errorf("run %d began at %s, before its time %s", n, own[0].CreatedAt, due)
		}
		if !slices.ContainsFunc(leaderless, func(s [2]time.Time) bool { return due.After(s[0]) && due.Before(s[1]) }) {
			late = append(late, own[0].CreatedAt.Sub(due))
		}
	}
	if most := quantile(late, 100); *scheduleWithin > 0 && most > *scheduleWithin {
		t.Errorf("a run began %s after its time", most)
	}
	t.Logf("%d kills, %d times, each with one run; the %d under a leader got their task after %v (median), %v (most)",
		*scheduleKills, last.Iteration, len(late), quantile(late, 50), quantile(late, 100))
}
