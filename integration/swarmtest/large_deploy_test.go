package swarmtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// largeRelease returns services whose specs exceed a log entry, and the limit for other requests.
func largeRelease(version byte, args ...string) (specs []swarm.ServiceSpec) {
	random, value := rand.NewChaCha8([32]byte{version}), make([]byte, 110<<10)
	for i := range 20 {
		_, _ = random.Read(value)
		spec := On("node.role==worker", Service(fmt.Sprint("s", i), 1, args...))
		spec.TaskTemplate.ContainerSpec.Image = fmt.Sprint("app:", version)
		spec.Labels["text"] = fmt.Sprintf("%x", value)
		specs = append(specs, spec)
	}
	return specs
}

// A deploy that exceeds a log entry is continued by each new leader, and undone if it fails. One whose leader dies
// while it stores the parts leaves nothing behind.
func TestLargeDeployThroughLeaderKills(t *testing.T) {
	skiptest.NotInCI(t)
	Run(t, Size{Managers: 3, Workers: 1}, func(s *Swarm) {
		follower := s.Managers[slices.IndexFunc(s.Managers, func(n *Node) bool { return n != s.Leader() })]
		number, err := follower.Submit(s.Context(), "shop", largeRelease(1)...)
		s.Must(err)
		killLeader(s)
		if end := s.AwaitDeploy("shop", number); end.Outcome != state.DeploySucceeded {
			s.Fatalf("the first deploy has %s: %s", end.Outcome, end.Error)
		}

		deployThroughKills(s, state.DeployFailed, largeRelease(2, "exit", "1")...)
		for _, want := range largeRelease(1) {
			c := s.AwaitRunning(want.Name, 1)[0]
			text := s.View().ServiceByName(want.Name).Spec.Labels["text"]
			if image := c.Task.Spec.ContainerSpec.Image; image != "app:1" || text != want.Labels["text"] {
				s.Errorf("service %s is not undone, and runs %s", want.Name, image)
			}
		}

		abandonDeploy(s)
		s.Pass(10 * time.Minute)
		s.Eventually(2*time.Minute, "the abandoned parts are collected", func() error {
			if n := len(s.View().UnusedParts()); n > 0 {
				return fmt.Errorf("%d remain", n)
			}
			return nil
		})
		history, err := follower.API().Deploys(s.Context(), "shop")
		s.Must(err)
		if len(history) != 2 || history[0].Services[7].Spec.Labels["text"] != largeRelease(1)[7].Labels["text"] {
			s.Errorf("the history has %d entries, or has lost a spec", len(history))
		}
	})
}

// abandonDeploy kills the leader when it has stored the first parts of a deploy.
func abandonDeploy(s *Swarm) {
	s.Helper()
	leader, submitted := s.Leader(), make(chan error, 1)
	before := len(s.View().UnusedParts())
	go func() {
		_, err := leader.Submit(s.Context(), "shop", largeRelease(3)...)
		submitted <- err
	}()
	for len(s.View().UnusedParts()) == before && len(submitted) == 0 {
		s.Pass(latency)
	}
	killLeader(s)
	if err := <-submitted; err == nil || len(s.View().UnusedParts()) == before {
		s.Fatalf("the deploy was not interrupted among its parts: %v", err)
	}
}
