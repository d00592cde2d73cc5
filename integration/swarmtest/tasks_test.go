package swarmtest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// A silent node keeps the task that can run nowhere else. When it returns, it stops the task that was replaced.
func TestUnreachableTasks(t *testing.T) {
	Run(t, Size{Managers: 1, Workers: 1}, func(s *Swarm) {
		worker := s.Workers[0]
		s.Deploy("shop", Service("web", 2), On("node.role==worker", Service("pinned", 1)))
		worker.Network.Cut()
		s.AwaitRunning("web", 3)
		s.Pass(time.Minute)
		s.Heal()
		for _, c := range s.AwaitRunning("web", 2) {
			if c.Node == worker {
				s.Errorf("%s still runs, although it was replaced", c.Task.Task.Name())
			}
		}
		s.AwaitRest()
		if all := s.Containers("pinned"); len(all) != 1 || !all[0].Running() {
			s.Errorf("the pinned task was not adopted: it has had %d containers", len(all))
		}
	})
}

// A node that goes down and up repeatedly gets no new tasks for a while.
func TestFlappingNode(t *testing.T) {
	Run(t, Size{Managers: 1, Workers: 1}, func(s *Swarm) {
		worker := s.Workers[0]
		for range 2 {
			worker.Kill()
			s.Pass(10 * time.Second)
			worker.Start()
			s.Eventually(time.Minute, "the node returns", func() error { return s.AllFollow() })
		}
		s.Create(Service("wary", 4))
		awaitExplanation(s, "wary", `went down 2 times`)
		for _, c := range s.AwaitRunning("wary", 4) {
			if c.Node == worker {
				s.Errorf("%s runs on the flapping node", c.Task.Task.Name())
			}
		}
		s.Pass(30 * time.Second)
		s.Create(Service("later", 1))
		if on := s.AwaitRunning("later", 1)[0].Node; on != worker {
			s.Errorf("after the pause, a task starts on %s and not on the empty node", on)
		}
	})
}

// A task that ends at once is restarted with longer and longer delays, which are reported.
func TestCrashLoop(t *testing.T) {
	Run(t, Size{Managers: 1}, func(s *Swarm) {
		s.Create(Service("crash", 1, "exit", "9"))
		s.Pass(90 * time.Second)
		var delays []time.Duration
		started := s.Containers("crash")
		for i, c := range started[1:] {
			delays = append(delays, c.Started.Sub(started[i].Started).Round(time.Second))
		}
		if got, want := fmt.Sprint(delays), "[5s 5s 5s 10s 20s 40s]"; got != want {
			s.Errorf("the delays are %s, want %s", got, want)
		}
		awaitExplanation(s, "crash", "crashed 7 times in a row")
	})
}

func awaitExplanation(s *Swarm, service, want string) {
	s.Helper()
	s.Eventually(5*time.Second, "the explanation has "+want, func() error {
		text, err := s.Leader().API().Explain(s.Context(), service)
		if err == nil && !strings.Contains(string(text), want) {
			return errors.New(string(text))
		}
		return err
	})
}
