package swarmtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

var sleepCycles = flag.Int("sleep-cycles", 20, "how often the stack of TestSleepCycles wakes up, for each seed")

const idleTime = 10 * time.Second

func sleeping(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.Labels[state.LabelSleep] = idleTime.String()
	return spec
}

// awaitPhase waits until a service is in a phase. It looks often, because some phases are short.
func (s *Swarm) awaitPhase(service string, phases ...state.SleepPhase) {
	s.Helper()
	for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); s.Pass(5 * time.Millisecond) {
		if slices.Contains(phases, s.View().ServiceByName(service).Sleep.Phase) {
			return
		}
	}
	s.Must(fmt.Errorf("%s does not become %v: %+v", service, phases, s.View().ServiceByName(service).Sleep))
}

// visit is a client at a node. It returns an error unless it finds a task, which then stays for the whole visit.
func (n *Node) visit(ctx context.Context, serviceID string, stay time.Duration) error {
	assignments := n.agent.Load().assignments
	g := assignments.Gates.Of(serviceID, netip.Addr{})
	if err := g.Pass(ctx, func() string { return "a visitor from " + n.Name }); err != nil {
		return err
	}
	defer g.Leave()

	for _, e := range assignments.Get().Endpoints {
		if e.ServiceID != serviceID || e.State != state.EndpointServing {
			continue
		}
		n.swarm.Pass(stay)
		if !n.swarm.Node(e.NodeID).engine.containers.Running(e.TaskID) {
			return fmt.Errorf("task %s has ended under its client", e.TaskID)
		}
		return nil
	}
	return errors.New("no task serves")
}

// deploySleeper deploys a stack whose service blog_web is published, and returns that service's ID.
func (s *Swarm) deploySleeper(others ...swarm.ServiceSpec) string {
	web := sleeping(Service("blog_web", 1))
	web.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 8080, TargetPort: 80}}}
	s.Deploy("blog", append(others, web)...)
	return s.View().ServiceByName("blog_web").ID
}

// TestSleepCycles sends clients just before, while and after a stack falls asleep, and kills nodes and leaders then.
func TestSleepCycles(t *testing.T) {
	for _, seed := range seeds(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			Run(t, Size{Managers: 3, Workers: 2}, func(s *Swarm) {
				s.Notef("go test ./integration/swarmtest -run TestSleepCycles -args -seed %d -seeds 1", seed)
				random := rand.New(rand.NewPCG(seed, 0))
				web := s.deploySleeper(sleeping(Service("blog_db", 1)))

				var woken time.Time
				for cycles := 0; cycles < *sleepCycles; {
					s.visitAtABadMoment(random, web)
					if last := s.View().Service(web).Sleep.Woken; last.After(woken) {
						woken = last
						cycles++
					}
				}

				s.awaitPhase("blog_web", state.SleepAsleep)
				s.AwaitRest()
				if tasks := s.View().Tasks(); len(tasks) > 20 {
					s.Errorf("the store has %d tasks", len(tasks))
				}
			})
		})
	}
}

func (s *Swarm) visitAtABadMoment(random *rand.Rand, web string) {
	if random.IntN(4) == 0 {
		s.Pass(idleTime - 20*time.Millisecond) // the last client has just left
	} else {
		s.awaitPhase("blog_web", state.SleepClosing, state.SleepAsleep)
	}
	s.Pass(time.Duration(random.Int64N(int64(10*time.Millisecond) << random.IntN(9))))

	nodes := slices.Concat(s.Managers, s.Workers)
	at := nodes[random.IntN(len(nodes))]
	victim := []*Node{s.Leader(), nodes[random.IntN(len(nodes))]}[random.IntN(2)]
	delay := time.Duration(random.Int64N(int64(50 * time.Millisecond)))
	hasFault := victim != at && random.IntN(5) == 0

	stay, result := time.Duration(random.Int64N(int64(2*idleTime))), make(chan error)
	go func() { result <- at.visit(s.Context(), web, stay) }()
	if hasFault {
		s.Pass(delay)
		victim.Kill()
	}

	// A task on a lost node is replaced, and then stopped, whoever uses it.
	err := <-result
	hostsWeb := func(t *state.Task) bool { return hasFault && t.NodeID == victim.ID }
	if err != nil && !slices.ContainsFunc(s.View().TasksByService(web), hostsWeb) {
		s.Must(fmt.Errorf("a client at %s: %w", at, err))
	}

	if hasFault {
		victim.Start()
		s.Eventually(10*time.Minute, "the node is back", func() error { return s.AllFollow() })
		s.awaitPhase("blog_web", state.SleepAsleep)
	}
}

func TestSleepingStackRunsItsJobs(t *testing.T) {
	Run(t, Size{Managers: 1}, func(s *Swarm) {
		job := sleeping(Service("blog_cron", 1, "sleep", "30s"))
		job.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
		job.Labels[state.LabelSchedule] = "*/5 * * * *"
		s.deploySleeper(job)

		for run := range uint64(3) {
			s.awaitPhase("blog_web", state.SleepAsleep)
			s.Pass(time.Minute)
			index := s.View().Index()
			s.Pass(time.Minute)
			if commits := s.View().Index() - index; commits > 0 {
				s.Errorf("a sleeping stack causes %d commits in a minute", commits)
			}

			s.Eventually(5*time.Minute, "the next run", func() error {
				job := s.View().ServiceByName("blog_cron")
				if last := job.Runs.Last; last.Iteration != run+1 || last.Error != "" || job.Sleep.Cause == "" {
					return fmt.Errorf("%+v, %+v", job.Runs, job.Sleep)
				}
				return nil
			})
			s.AwaitRest()
		}
	})
}

// The data of a sleeping stack is on its keepers, moves in a drain, and fails over at the next client.
func TestSleepingStackKeepsItsData(t *testing.T) {
	Run(t, Size{Managers: 3, Workers: 3}, func(s *Swarm) {
		db := On("node.role==worker", sleeping(Database("blog_db", failoverWait)))
		web := s.deploySleeper(db)
		visit := func() {
			s.Must(s.Managers[0].visit(s.Context(), web, time.Second))
			s.AwaitRunning("blog_db", 1)
		}
		sleep := func() (holder *Node, last time.Time) {
			s.awaitPhase("blog_db", state.SleepAsleep)
			s.Pass(time.Hour)
			s.AwaitRest()

			holder = s.Node(s.VolumeSet("blog_db").Holder)
			return holder, holder.Written("blog_db")
		}
		wantFound := func(last time.Time) {
			found := make(chan time.Time, 1)
			s.WatchWrites(func(_ Container, _ Mount, before, _ Write) {
				select {
				case found <- before.Time:
				default:
				}
			})
			visit()
			if got := <-found; !got.Equal(last) || last.IsZero() {
				s.Errorf("the database finds the write of %v, and the last was at %v", got, last)
			}
		}

		first, last := sleep()
		s.Must(s.Leader().SetAvailability(s.Context(), first, swarm.NodeAvailabilityDrain))
		s.AwaitSet("blog_db", 10*time.Minute, "the move", func(set *state.VolumeSet) bool {
			return set.Holder != first.ID && set.Change == nil
		})
		if phase := s.View().Service(web).Sleep.Phase; phase != state.SleepAsleep {
			s.Errorf("after the drain the stack is %q", phase)
		}
		s.Must(s.Leader().SetAvailability(s.Context(), first, swarm.NodeAvailabilityActive))
		wantFound(last)

		second, last := sleep()
		second.PowerOff()
		s.Pass(time.Minute)
		wantFound(last)
		second.Start()
	})
}

// A sleeping stack is backed up and rehearsed without waking up. After a recovery, its next client finds its data.
func TestSleepingStackIsRecovered(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		db := sleeping(Compose(Service("blog_db", 1)))
		db.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "db", Target: "/data"}}
		web := s.deploySleeper(db)
		before := s.AwaitRunning("blog_db", 1)[0]
		s.awaitPhase("blog_db", state.SleepAsleep)
		s.Pass(time.Minute)

		s.KeepBackups()
		s.Pass(10 * time.Minute)
		s.AwaitRest()
		report := s.Leader().Rehearse()
		if !report.Passed || !slices.ContainsFunc(report.Parts, func(p api.Part) bool { return p.Name == "db" }) {
			s.Errorf("the rehearsal has not checked the volume: %+v", report)
		}

		s.PowerOff()
		next := s.Recover(oneManager)
		next.RemoveLostNodes()
		next.Must(next.RestoreVolumes())
		next.TakeOver()
		next.Pass(time.Minute)
		if sleep := next.View().Service(web).Sleep; sleep.Phase != state.SleepAsleep || !sleep.Woken.IsZero() {
			s.Errorf("the stack has not slept through it all: %+v", sleep)
		}

		next.Must(next.Leader().visit(next.Context(), web, time.Second))
		got, want := next.AwaitRunning("blog_db", 1)[0].Mount("/data").Found, before.Node.Read("db")
		if got.Origin == "" || got != want {
			s.Errorf("the database finds %+v, want %+v", got, want)
		}
	})
}
