package swarmtest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

var rebootCycles = flag.Int("reboot-cycles", 4, "how often the nodes of TestRebootCycles reboot, for each seed")

// slowTime is how long the services of TestRebootCycles take to become healthy, and to stop.
const slowTime = 8 * time.Second

// TestRebootCycles takes all nodes down, by command or by a power cut, and boots them one after another. shop_web needs
// shop_db only through a migration that has finished.
func TestRebootCycles(t *testing.T) {
	for _, seed := range seeds(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			Run(t, Size{Managers: 1, Workers: 1}, func(s *Swarm) {
				s.Notef("go test ./integration/swarmtest -run TestRebootCycles -args -seed %d -seeds 1", seed)
				random := rand.New(rand.NewPCG(seed, 0))
				nodes := slices.Concat(s.Managers, s.Workers)
				s.deployOrdered(nodes[seed%2], nodes[seed/2%2])

				for range *rebootCycles {
					s.reboot(random, nodes)
					s.awaitOrderedStart()
				}
				s.AwaitRest()
			})
		})
	}
}

func (s *Swarm) deployOrdered(dbNode, webNode *Node) {
	db := On("node.id=="+dbNode.ID, Service("shop_db", 1, "slow", slowTime.String()))
	migrate := Service("shop_migrate", 1, "sleep", "1s")
	migrate.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure}
	web := On("node.id=="+webNode.ID, Service("shop_web", 1, "slow", slowTime.String()))

	request := deployRequest("shop", db, migrate, web)
	request.Listed[1].After = []state.Condition{{Service: "shop_db", Is: state.ConditionHealthy}}
	request.Listed[2].After = []state.Condition{{Service: "shop_migrate", Is: state.ConditionCompleted}}
	progress, err := s.Leader().API().SubmitDeploy(s.Context(), "shop", request)
	s.Must(err)

	if end := s.AwaitDeploy("shop", progress.Number); end.Outcome != state.DeploySucceeded {
		s.Must(fmt.Errorf("the deploy has %s: %s", end.Outcome, end.Error))
	}
	s.awaitOrderedStart()
}

func (s *Swarm) reboot(random *rand.Rand, nodes []*Node) {
	random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	if random.IntN(2) == 0 {
		s.shutDownInOrder(nodes)
	} else {
		for _, n := range nodes {
			n.PowerOff()
		}
	}

	for _, n := range nodes {
		s.Pass(time.Duration(random.Int64N(int64(time.Second) << random.IntN(7))))
		n.Start()
	}
}

// shutDownInOrder stops the nodes together, and checks that the database outlasts a dependent on its node.
func (s *Swarm) shutDownInOrder(nodes []*Node) {
	db, web := s.AwaitRunning("shop_db", 1)[0], s.AwaitRunning("shop_web", 1)[0]

	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(func() {
			if err := n.Shutdown(); err != nil {
				s.Errorf("down on %s: %v", n, err)
			}
		})
	}
	stopping.Wait()

	dbSignal, webSignal := db.signaled(), web.signaled()
	if db.Node == web.Node && dbSignal.Sub(webSignal) < slowTime {
		s.Errorf("the database got its signal %s after its dependent, want %s", dbSignal.Sub(webSignal), slowTime)
	}
}

// awaitOrderedStart waits for both services, and checks that the database was healthy when its dependent started.
func (s *Swarm) awaitOrderedStart() {
	db, web := s.AwaitRunning("shop_db", 1)[0], s.AwaitRunning("shop_web", 1)[0]
	if lead := web.Started.Sub(db.Started); lead < slowTime || lead > slowTime+time.Minute {
		s.Errorf("the dependent started %s after its database, which is healthy after %s", lead, slowTime)
	}
	s.Pass(2 * slowTime)
}
