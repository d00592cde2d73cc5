package swarmtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/state"
)

// leave is a client of a published port that ends its connection at once. It returns why it was not served, or nil.
func (n *Node) leave(ctx context.Context, serviceID string, how tcpconn.End) error {
	g := n.agent.Load().assignments.Gates.Of(serviceID, netip.Addr{})
	g.Enter(func() string { return "a client that leaves" })
	defer g.Leave()

	ends := make(chan tcpconn.End, 1)
	ends <- how
	return g.WaitWatching(ctx, ends)
}

// TestSleepCyclesWithClientsThatLeave fills a gate with clients that have hung up, before and while real ones come.
func TestSleepCyclesWithClientsThatLeave(t *testing.T) {
	for _, seed := range seeds(1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			Run(t, Size{Managers: 1, Workers: 1}, func(s *Swarm) {
				s.Notef("go test ./integration/swarmtest -run ClientsThatLeave -args -seed %d -seeds 1", seed)
				random := rand.New(rand.NewPCG(seed, 0))
				web := s.deploySleeper(sleeping(Service("blog_db", 1)))

				for range *sleepCycles / 4 {
					s.awaitPhase("blog_web", state.SleepAsleep)
					s.Pass(time.Duration(random.Int64N(int64(10*time.Millisecond) << random.IntN(9))))
					s.visitAmidLeavers(random, web)
				}

				s.awaitPhase("blog_web", state.SleepAsleep) // none of them is still counted
				s.AwaitRest()
			})
		})
	}
}

func (s *Swarm) visitAmidLeavers(random *rand.Rand, web string) {
	nodes := slices.Concat(s.Managers, s.Workers)
	at := nodes[random.IntN(len(nodes))]

	var clients sync.WaitGroup
	mustBeServed := func(who string, visit func() error) {
		clients.Go(func() {
			if err := visit(); err != nil {
				s.Errorf("%s at %s: %v", who, at, err)
			}
		})
	}
	hangUp := func(n int) {
		for range n {
			how := tcpconn.Closed
			if random.IntN(20) == 0 {
				how = tcpconn.Broken
			}
			clients.Go(func() {
				err := at.leave(s.Context(), web, how)
				if err != nil && !errors.Is(err, gate.ErrCrowded) && !errors.Is(err, gate.ErrLeft) {
					s.Errorf("a client that has left gets %v", err)
				}
			})
		}
		synctest.Wait()
	}

	mustBeServed("a half-closed client", func() error { return at.leave(s.Context(), web, tcpconn.ClosedAfterData) })
	hangUp(gate.MaxWaiting + 100)
	for range 3 {
		mustBeServed("a visitor", func() error { return at.visit(s.Context(), web, time.Second) })
		synctest.Wait()

		hangUp(random.IntN(50))
		s.Pass(time.Duration(random.Int64N(int64(20 * time.Millisecond))))
	}
	clients.Wait()
}
