package swarmtest

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the seeded tests")
	seedCount = flag.Uint64("seeds", 0, "how many seeds each of them runs, instead of its own few")
)

// seeds returns the seeds that a test runs.
func seeds(defaultCount uint64) (all []uint64) {
	for i := range cmp.Or(*seedCount, defaultCount) {
		all = append(all, *firstSeed+i)
	}
	return all
}

const (
	episodes     = 6
	replicas     = 6
	failoverWait = 10 * time.Second
	// patience is how long a user waits for the answer to a request.
	patience = 20 * time.Second
)

// TestSeeds mixes faults with deploys, drains and failovers. Besides the checks of every swarm, no acknowledged change
// may be lost, elections and failovers have to complete, and `status` has to be clean at the end.
//
//test:tags fault-seeds
func TestSeeds(t *testing.T) {
	for _, seed := range seeds(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			Run(t, Size{Managers: 3, Workers: 2}, func(s *Swarm) {
				s.Notef("go test ./integration/swarmtest -run TestSeeds -count 10 -args -seed %d -seeds 1", seed)
				(&story{Swarm: s, rand: rand.New(rand.NewPCG(seed, 0))}).run()
			})
		})
	}
}

// story is the run of one seed. Only the test's goroutine draws random numbers.
type story struct {
	*Swarm
	rand    *rand.Rand
	version int // of the last deploy
}

func pick[T any](s *story, from ...T) T { return from[s.rand.IntN(len(from))] }

func (s *story) upTo(d time.Duration) time.Duration {
	return time.Duration(s.rand.Int64N(int64(d))).Round(time.Millisecond)
}

func (s *story) run() {
	s.Deploy("shop", s.nextRelease()...)
	s.AwaitCopies("db")
	checkConfigs := keepCreatingConfigs(s.Swarm)
	for range episodes {
		pick(s, s.mixFaults, s.mixFaults, s.mixFaults, s.replaceStalledLeader, s.electOnSlowDisks, s.loseHolder,
			s.loseMany)()
		s.Heal()
		s.Eventually(time.Minute, "all nodes return", func() error { return s.AllFollow() })
		s.Pass(s.upTo(2 * returnTime))
	}
	checkConfigs()
	s.AwaitCopies("db")
	s.Deploy("shop", s.nextRelease()...)
	removeForks(s.Swarm)
	s.AwaitRest()
	s.Eventually(time.Minute, "only the last release runs", func() error {
		var images []string
		for _, c := range running(s.Swarm, "web") {
			images = append(images, c.Task.Spec.ContainerSpec.Image)
		}
		if !slices.Equal(images, slices.Repeat([]string{s.image()}, replicas)) {
			return fmt.Errorf("%v run", images)
		}
		return nil
	})
}

func (s *story) image() string { return fmt.Sprint("web:", s.version) }

func (s *story) nextRelease() []swarm.ServiceSpec {
	s.version++
	web, db := Service("web", replicas), Database("db", failoverWait)
	web.TaskTemplate.ContainerSpec.Image = s.image()
	db.TaskTemplate.ContainerSpec.Image = fmt.Sprint("db:", s.version/2)
	return []swarm.ServiceSpec{web, db}
}

// mixFaults makes a change before, between or after some faults of any kind.
func (s *story) mixFaults() {
	check := func() {}
	steps := 2 + s.rand.IntN(3)
	changeAt := s.rand.IntN(steps)
	for step := range steps {
		if step == changeAt {
			check = pick(s, s.deploy, s.drain)(pick(s, s.Managers...))
		} else {
			s.fault()
		}
		s.Pass(s.upTo(pick(s, 20*time.Millisecond, 3*time.Second)))
	}
	s.Pass(s.upTo(25 * time.Second))
	s.Heal()
	s.Eventually(time.Minute, "all nodes return", func() error { return s.AllFollow() })
	check()
}

func (s *story) fault() {
	n := pick(s, s.Nodes...)
	if leader := s.Leading(); s.rand.IntN(4) == 0 && leader != nil {
		n = leader
	}
	part := pick(s, n.Network, n.Network, n.Disk, n.Engine)
	slow := func() { part.Slow(s.upTo(pick(s, worstDelay, 2*time.Second))) }
	partition := func() { s.Partition(n, pick(s, s.Nodes...)) }
	pick(s, slow, slow, part.Stall, part.Stall, part.Cut, partition, n.Kill, n.PowerOff)()
}

// deploy submits a release. If that is acknowledged, the check finds it in the stack's history, and sees it end.
func (s *story) deploy(through *Node) (check func()) {
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	number, err := through.Submit(ctx, "shop", s.nextRelease()...)
	s.Notef("the user deploys %s through %s: number %d, error %v", s.image(), through, number, err)
	return func() {
		if err != nil {
			return
		}
		s.Notef("deploy %d has %s", number, s.AwaitDeploy("shop", number).Outcome)
		if !slices.ContainsFunc(s.View().Deploys("shop"), func(d *state.Deploy) bool {
			return d.Number == number && slices.ContainsFunc(d.Services, func(x state.DeployedService) bool {
				return x.Spec.TaskTemplate.ContainerSpec.Image == s.image()
			})
		}) {
			s.Errorf("the acknowledged deploy %d is lost", number)
		}
	}
}

// drain drains a node. If that is acknowledged, the check sees it become empty. It then activates the node again.
func (s *story) drain(through *Node) (check func()) {
	n := pick(s, s.Nodes...)
	if writers := s.Writers("db"); s.rand.IntN(2) == 0 && len(writers) > 0 {
		n = writers[0]
	}
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	err := through.SetAvailability(ctx, n, swarm.NodeAvailabilityDrain)
	s.Notef("the user drains %s through %s: error %v", n, through, err)
	return func() {
		s.Eventually(10*time.Minute, "the acknowledged drain of "+n.Name, func() error {
			if left := n.engine.running(); err == nil && len(left) > 0 {
				return fmt.Errorf("it still runs %d tasks", len(left))
			}
			return nil
		})
		s.Eventually(time.Minute, "activate "+n.Name, func() error {
			return s.Leader().SetAvailability(s.Context(), n, swarm.NodeAvailabilityActive)
		})
	}
}

func (s *story) replaceStalledLeader() {
	stallLeader(s.Swarm)
	s.Pass(10*time.Second + s.upTo(10*time.Second))
}

func (s *story) electOnSlowDisks() {
	restartLeaderOnSlowDisks(s.Swarm, time.Second+s.upTo(500*time.Millisecond))
}

// loseHolder expects a failover, while something else is slow.
func (s *story) loseHolder() {
	holder, other := s.AwaitCopies("db"), pick(s, s.Nodes...)
	pick(s, other.Network, other.Disk, other.Engine).Slow(s.upTo(worstDelay))
	pick(s, holder.PowerOff, holder.Kill, holder.Network.Cut, holder.Network.Stall)()
	awaitFailover(s.Swarm, holder, failoverWait+time.Minute)
}

func (s *story) loseMany() {
	s.Deploy("shop", s.nextRelease()...)
	loseTogether(s.Swarm, append(slices.Clone(s.Workers), pick(s, followers(s.Swarm)...)))
}

// keepCreatingConfigs makes a change every second, through each manager in turn. check stops that, and looks for the
// acknowledged changes on all managers.
func keepCreatingConfigs(s *Swarm) (check func()) {
	var acknowledged sync.Map
	var requests sync.WaitGroup
	ctx, stop := context.WithCancel(s.Context())
	s.Cleanup(requests.Wait)
	requests.Go(func() {
		for i := 0; ctxtime.Sleep(ctx, time.Second) == nil; i++ {
			requests.Go(func() {
				if id, err := createConfig(ctx, s.Managers[i%len(s.Managers)]); err == nil {
					acknowledged.Store(id, time.Since(s.history.began))
				}
			})
		}
	})
	return func() {
		stop()
		requests.Wait()
		s.Eventually(time.Minute, "all managers have all acknowledged changes", func() error {
			err := errors.New("none was acknowledged")
			for id, at := range acknowledged.Range {
				err = nil
				for _, m := range s.Managers {
					if c := m.cluster(); c == nil || c.Store().View().Config(id.(string)) == nil {
						return fmt.Errorf("%s lacks the change of %v", m, at)
					}
				}
			}
			return err
		})
	}
}

func createConfig(ctx context.Context, through *Node) (id string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	created, err := through.Docker().ConfigCreate(ctx,
		swarm.ConfigSpec{Name: state.NewID(), Data: []byte("x")})
	return created.ID, err
}

// removeForks does what `status` asks of a user after a failover.
func removeForks(s *Swarm) {
	s.Eventually(5*time.Minute, "the forks are removed", func() error {
		for _, set := range s.View().VolumeSets() {
			if len(set.Former) > 0 {
				return fmt.Errorf("former holders still have the volume: %+v", set.Former)
			}
			if len(set.Forks) > 0 {
				const force = false
				fork := set.Forks[0]
				err := s.Leader().API().RemoveVolume(s.Context(), fork.Volume, fork.Node, force)
				return errors.Join(fmt.Errorf("%+v is left", fork), err)
			}
		}
		return nil
	})
}
