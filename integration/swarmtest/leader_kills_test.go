package swarmtest

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

var leaderKills = flag.Int("kills", 8, "how often TestScheduleThroughLeaderKills kills the leader")

// killLeader kills the leader, and starts it again when the other nodes follow the next one.
func killLeader(s *Swarm) {
	s.Helper()
	old := s.Leader()
	old.Kill()
	s.Eventually(time.Minute, "the next leader", func() error { return s.AllFollow(old) })
	old.Start()
	s.Eventually(time.Minute, "the old leader returns", func() error { return s.AllFollow() })
}

// The leader dies at different moments around the times of a schedule. Each time has exactly one run, with one
// container, and the run succeeds.
func TestScheduleThroughLeaderKills(t *testing.T) {
	const period = 10 * time.Second
	// A commit takes two latencies, so these fall before, between and after the steps that start a run.
	moments := []time.Duration{-20 * time.Millisecond, 0, latency, 3 * latency, 20 * time.Millisecond,
		200 * time.Millisecond, time.Second, 3 * time.Second}
	Run(t, Size{Managers: 3, Workers: 1}, func(s *Swarm) {
		job := On("node.role==worker", Service("tick", 1, "sleep", "1s"))
		job.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
		job.Labels[state.LabelSchedule] = "*/10 * * * * * concurrency=queue"
		s.Pass(time.Until(time.Now().Truncate(period).Add(period + time.Second)))
		s.Create(job)
		due := time.Now().Truncate(period)
		for i := range *leaderKills {
			due = due.Add(period)
			s.Pass(time.Until(due.Add(moments[i%len(moments)])))
			killLeader(s)
			s.Pass(time.Until(due.Add(period - time.Second)))
			wantRun(s, i+1, due)
		}
	})
}

// wantRun checks that the job's last run has a number, was for a time, and has completed.
func wantRun(s *Swarm, number int, due time.Time) {
	s.Helper()
	started := s.Containers("tick")
	if len(started) != number {
		s.Fatalf("%d containers have started for %d times", len(started), number)
	}
	task := s.View().Task(started[number-1].Task.Task.ID)
	if task.CreatedAt.Before(due) || task.Status.State != swarm.TaskStateComplete {
		s.Errorf("the task for %v was created at %v, and is %s", due, task.CreatedAt, task.Status.State)
	}
	runs, err := s.Leader().API().Runs(s.Context())
	s.Must(err)
	if last := runs[task.ServiceID].Last; last.Iteration != uint64(number) || !last.Due.Equal(due) {
		s.Errorf("the last run is %+v, want run %d for %v", last, number, due)
	}
}

// Each leader continues the deploy of the one before: the migration runs once and first, each task is replaced once,
// and a broken release is undone.
func TestDeployThroughLeaderKills(t *testing.T) {
	const tasks, migration = 3, 5 * time.Second
	release := func(version int, args ...string) swarm.ServiceSpec {
		spec := On("node.role==worker", Service("web", tasks, args...))
		spec.TaskTemplate.ContainerSpec.Image = fmt.Sprint("web:", version)
		spec.Labels[state.LabelPreStart] = fmt.Sprint("sleep ", migration)
		return spec
	}
	Run(t, Size{Managers: 3, Workers: 1}, func(s *Swarm) {
		s.Deploy("shop", release(1))
		before := len(s.Containers("web"))
		deployThroughKills(s, state.DeploySucceeded, release(2))
		started := s.Containers("web")[before:]
		if len(started) != 1+tasks || !started[0].Task.Task.Hook {
			s.Fatalf("%d containers have started, want the migration and then %d tasks", len(started), tasks)
		}
		if after := started[1].Started.Sub(started[0].Started); after < migration {
			s.Errorf("a task has started %v into the migration", after)
		}

		deployThroughKills(s, state.DeployFailed, release(3, "exit", "1"))
		for _, c := range s.AwaitRunning("web", tasks) {
			if image := c.Task.Spec.ContainerSpec.Image; image != "web:2" {
				s.Errorf("%s runs after the broken release", image)
			}
		}
	})
}

func deployThroughKills(s *Swarm, want state.Outcome, specs ...swarm.ServiceSpec) {
	s.Helper()
	number, err := s.Leader().Submit(s.Context(), "shop", specs...)
	s.Must(err)
	for kills := 0; slices.ContainsFunc(s.View().Deploys("shop"), (*state.Deploy).Unfinished); kills++ {
		if kills == 30 {
			s.Fatalf("deploy %d has not ended under %d leaders", number, kills)
		}
		killLeader(s)
		s.Pass(2 * time.Second)
	}
	if end := s.AwaitDeploy("shop", number); end.Outcome != want {
		s.Errorf("the outcome of deploy %d is %q, want %q: %s", number, end.Outcome, want, end.Error)
	}
}
