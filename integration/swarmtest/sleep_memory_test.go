package swarmtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/state"
)

// TestMemoryCycles has stacks that need far more memory than there is, and would stay awake for a day. They are visited
// one after another and all at once, also while the leader is replaced, and after a reboot. No machine may run out of
// memory, and every visitor is served.
func TestMemoryCycles(t *testing.T) {
	for _, seed := range seeds(1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			Run(t, Size{Managers: 3, Memory: 1000 << 20}, func(s *Swarm) {
				s.Notef("go test ./integration/swarmtest -run TestMemoryCycles -args -seed %d -seeds 1", seed)
				random := rand.New(rand.NewPCG(seed, 0))
				shop := Service("shop_web", 0, "memory", "500")
				shop.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
				s.Deploy("shop", shop)
				always := s.AwaitRunning("shop_web", 3)
				sites := s.deployPreviews(random, 16)

				s.crawl(random, sites)
				s.visitAll(random, sites, func() {})
				if slices.ContainsFunc(always, func(c Container) bool { return !c.Running() }) {
					s.Errorf("the service that never sleeps has lost a task")
				}

				leader := s.Leader()
				s.visitAll(random, sites, leader.Kill, leader)
				s.Eventually(10*time.Minute, "the node is back", func() error { return s.AllFollow() })

				s.Pass(15 * time.Second)
				rebooted := s.Nodes[random.IntN(len(s.Nodes))]
				s.Must(rebooted.Shutdown())
				s.Pass(15 * time.Second)
				rebooted.Start()
				s.Eventually(10*time.Minute, "the node is back", func() error { return s.AllFollow() })
				s.Pass(15 * time.Second)
				s.visitAll(random, sites, func() {})
			})
		})
	}
}

// Idle stacks that lose their node fall asleep, instead of starting on nodes that are full.
func TestDisplacedStacksSleep(t *testing.T) {
	Run(t, Size{Managers: 1, Workers: 1, Memory: 1000 << 20}, func(s *Swarm) {
		var sites []string
		for i := range 8 {
			sites = append(sites, s.deployPreview(i, Service(fmt.Sprintf("s%d_web", i), 1, "memory", "200")))
		}
		s.Pass(15 * time.Second)

		s.Must(s.Workers[0].Shutdown())
		s.Pass(15 * time.Second)

		for _, site := range sites {
			s.Must(s.Managers[0].visit(s.Context(), site, time.Second))
		}
	})
}

// deployPreviews returns the IDs of the stacks' published services. Some of the stacks have a database.
func (s *Swarm) deployPreviews(random *rand.Rand, count int) (sites []string) {
	service := func(stack int, name string) swarm.ServiceSpec {
		return Service(fmt.Sprintf("s%d_%s", stack, name), 1, "memory", fmt.Sprint(30+random.IntN(100)))
	}

	for i := range count {
		var others []swarm.ServiceSpec
		if random.IntN(3) == 0 {
			db := service(i, "db")
			data := mount.Mount{Type: mount.TypeVolume, Source: db.Name, Target: "/data"}
			db.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{data}
			others = append(others, db)
		}
		sites = append(sites, s.deployPreview(i, service(i, "web"), others...))
	}
	return sites
}

func (s *Swarm) deployPreview(i int, web swarm.ServiceSpec, others ...swarm.ServiceSpec) string {
	web.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: uint32(8000 + i), TargetPort: 80}}}
	services := append(others, web)
	for _, spec := range services {
		spec.Labels[state.LabelSleep] = "24h"
	}

	s.Deploy(fmt.Sprint("s", i), services...)
	s.Pass(5 * time.Second)
	return s.View().ServiceByName(web.Name).ID
}

// crawl visits the sites one after another.
func (s *Swarm) crawl(random *rand.Rand, sites []string) {
	for _, site := range sites {
		s.Must(s.Nodes[random.IntN(len(s.Nodes))].visit(s.Context(), site, time.Second))
	}

	s.Pass(15 * time.Second)
	if last := s.View().Service(sites[len(sites)-1]); last.IsStopped() {
		s.Errorf("%s sleeps, although it was used last", last.Spec.Name)
	}
}

// visitAll visits all sites at once, and causes a fault soon after. No visitor comes through its victims.
func (s *Swarm) visitAll(random *rand.Rand, sites []string, fault func(), victims ...*Node) {
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *Node) bool { return slices.Contains(victims, n) })

	var visitors errgroup.Group
	for _, site := range sites {
		at, stay := nodes[random.IntN(len(nodes))], time.Duration(random.Int64N(int64(5*time.Second)))
		visitors.Go(func() error { return at.visit(s.Context(), site, stay) })
	}

	s.Pass(time.Duration(random.Int64N(int64(10 * time.Second))))
	fault()
	for _, n := range victims {
		s.Pass(time.Second)
		n.Start()
	}
	s.Must(visitors.Wait())
}
