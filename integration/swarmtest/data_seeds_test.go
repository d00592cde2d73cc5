package swarmtest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// reportTime is how long a node may take to learn that a task has written to an unnamed volume.
	reportTime = 25 * time.Second
	// rescheduleTime includes noticing that a node is down, but is less than any wait for a volume.
	rescheduleTime = 45 * time.Second
)

// TestDataSeeds draws services with every kind of mount (data_services_test.go). It mixes stops, prunes and moves with
// lost disks, lost nodes and recoveries (data_losses_test.go), and with second writers (data_writers_test.go). No task
// may find less than was last copied, or lose any write while its node exists (data_ledger_test.go). A rehearsal that
// has passed has to be followed by a whole recovery.
//
// Each seed runs twice: with familiar images and paths, and with random names. The swarm has to keep, await and back up
// the same mounts in both (data_names_test.go).
//
//test:tags data-seeds
func TestDataSeeds(t *testing.T) {
	for _, seed := range seeds(1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			var familiar, random treatment
			t.Run("familiar", func(t *testing.T) { familiar = runDataStory(t, seed, familiarNames{}) })
			t.Run("random", func(t *testing.T) { random = runDataStory(t, seed, randomNames{seed}) })
			if familiar == nil || random == nil { // it has failed, or -run has skipped it
				return
			}

			if diff := cmp.Diff(familiar, random); diff != "" {
				t.Errorf("the names make a difference (-familiar +random):\n%s", diff)
			}
		})
	}
}

func runDataStory(t *testing.T, seed uint64, names names) treatment {
	size := Size{Managers: 1, Workers: 3}
	if seed%6 >= 4 { // these take twice as long
		size = Size{Managers: 3, Workers: 1}
	}

	seen := treatment{}
	Run(t, size, func(s *Swarm) {
		s.Notef("go test ./integration/swarmtest -run DataSeeds -count 10 -args -seed %d -seeds 1", seed)
		d := &dataStory{story: &story{Swarm: s}, seed: seed, names: names, isOnNode: seed%2 == 1, treatment: seen}
		d.run()
	})
	return seen
}

// dataStory is one run of a seed. Its Swarm changes with each recovery.
type dataStory struct {
	*story
	seed  uint64
	names names
	// isOnNode says whether the project is deployed on the first manager, or from a laptop.
	isOnNode   bool
	apps       []*app
	ledger     *ledger
	treatment  treatment
	hasBackups bool
	// removed is the node that the swarm has lost for good, or nil.
	removed *Node
}

// chance reports true once in n times.
func (s *dataStory) chance(n int) bool { return s.rand.IntN(n) == 0 }

// alive returns the nodes that have not been removed.
func (s *dataStory) alive() []*Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *Node) bool { return n == s.removed })
}

func (s *dataStory) managers() []*Node {
	return slices.DeleteFunc(slices.Clone(s.Managers), func(n *Node) bool { return n == s.removed })
}

func (s *dataStory) run() {
	s.rand = rand.New(rand.NewPCG(s.seed, 0))
	s.apps = s.drawApps()
	mishaps := s.drawMishaps()

	s.ledger = newLedger(s.Swarm)
	for _, a := range s.apps {
		s.ledger.apps[a.name()] = a
	}

	s.prepareMachines()
	if !s.chance(3) {
		s.keepBackups()
	}
	s.createApps()

	for i, mishap := range mishaps {
		// How many numbers a mishap draws depends on where tasks run. The next one begins alike in both runs.
		s.rand = rand.New(rand.NewPCG(s.seed, uint64(i+1)))
		s.settle()
		mishap()
	}
	s.settle()
}

// drawMishaps returns the steps of the story. The survey precedes the losses, which leave each run with other data.
func (s *dataStory) drawMishaps() []func() {
	mishaps := []func(){
		s.stopAndPrune, s.deleteVolume, s.unmountDisk, s.move, s.drain, s.reboot, s.reboot, s.deployApps,
		s.deployStaging, s.runWithRestored,
	}
	s.rand.Shuffle(len(mishaps), func(i, j int) { mishaps[i], mishaps[j] = mishaps[j], mishaps[i] })

	firstLoss := len(mishaps)
	for _, loss := range []func(){s.loseNode, s.loseEverything} {
		at := s.rand.IntN(len(mishaps) + 1)
		mishaps = slices.Insert(mishaps, at, loss)
		firstLoss = min(firstLoss, at)
	}
	mishaps = slices.Insert(mishaps, s.rand.IntN(firstLoss+1), s.survey)

	if s.chance(3) {
		mishaps = append(mishaps, s.loseEverything)
	}
	return mishaps
}

func (s *dataStory) prepareMachines() {
	for _, n := range s.Nodes {
		n.MakeDirectory(s.names.path(sharedDir))
	}
}

func (s *dataStory) keepBackups() {
	if !s.hasBackups {
		s.KeepBackups()
	}
	s.hasBackups = true
}

// settle waits until all services run, and their nodes know their data. It ends the test after a fault.
func (s *dataStory) settle() {
	s.Helper()
	s.Eventually(5*time.Minute, "all services run", func() error {
		s.endIfFailed()
		return errors.Join(s.AllFollow(s.removed), s.checkRunning(s.apps...))
	})

	s.Pass(reportTime + s.upTo(10*time.Second))
	s.ledger.checkDirectories()
	s.checkInputs()
	s.endIfFailed()
}

func (s *dataStory) endIfFailed() {
	if s.Failed() {
		s.FailNow()
	}
}

// checkRunning returns an error unless clients reach all tasks of some services.
func (s *dataStory) checkRunning(apps ...*app) error {
	tasks := map[string]int{}
	for _, c := range s.reachable() {
		if !c.Task.Task.Hook {
			tasks[c.Task.Task.ServiceName]++
		}
	}

	for _, a := range apps {
		want := len(s.alive())
		if mode := a.spec.Mode.Replicated; mode != nil {
			want = int(*mode.Replicas)
		}
		if tasks[a.name()] != want && !a.isStranded {
			return fmt.Errorf("%s has %d of %d tasks%s", a.name(), tasks[a.name()], want, s.whyWaiting(a))
		}
	}
	return nil
}

func (s *dataStory) whyWaiting(a *app) (why string) {
	leader, view := s.leading()
	if leader == nil {
		return ""
	}
	for _, t := range view.Tasks() {
		if t.ServiceName == a.name() && t.DesiredState == swarm.TaskStateRunning {
			why += fmt.Sprintf("; %s is %s: %s %s", t.Name(), t.Status.State, t.Status.Message, t.Status.Err)
		}
	}
	return why
}

// checkInputs fails if a task has started without the files of the user that it reads.
func (s *dataStory) checkInputs() {
	for _, a := range s.apps {
		for _, c := range s.Containers(a.name()) {
			isEmpty := func(target string) bool { return c.Mount(target).Found == Write{} }
			if slices.ContainsFunc(a.inputs, isEmpty) {
				s.Errorf("task %s has started on %s without the files in %v", c.Task.Task.Name(), c.Node, a.inputs)
			}
		}
	}
}

// awaitError waits until `status` has an error that mentions one of some texts.
func (s *dataStory) awaitError(texts ...string) {
	s.Helper()
	s.Eventually(2*time.Minute, fmt.Sprintf("status has an error about one of %q", texts), func() error {
		s.endIfFailed()
		problems, err := s.Leader().Problems(s.Context())
		for _, p := range problems {
			isAbout := func(text string) bool { return strings.Contains(p.Name+" "+p.Text, text) }
			if p.Severity == health.Error && slices.ContainsFunc(texts, isAbout) {
				return nil
			}
		}

		s.Pass(statusPause)
		return errors.Join(fmt.Errorf("it reports %+v", problems), err)
	})
}

// stopStack is `meshswarm stack stop`.
func (s *dataStory) stopStack() (start func()) {
	s.Notef("the user stops the stack")
	const force = false
	s.Must(s.Leader().API().StopStack(s.Context(), dataStack, force))
	for _, a := range s.apps {
		if !a.isLoose {
			s.AwaitRunning(a.name(), 0)
		}
	}

	return func() {
		s.Notef("the user starts the stack")
		s.Must(s.Leader().API().StartStack(s.Context(), dataStack))
	}
}

// stopAndPrune prunes all volumes of a stopped stack, with our command and with Docker's on each node's socket.
func (s *dataStory) stopAndPrune() {
	start := s.stopStack()
	s.Pass(s.upTo(reportTime))
	for _, n := range s.alive() {
		n.PruneContainers()
	}

	all := filters.NewArgs(filters.Arg("all", "true"))
	_, err := s.Leader().API().PruneVolumes(s.Context(), all)
	s.Must(err)
	for _, n := range s.alive() {
		_, err := n.Docker().VolumesPrune(s.Context(), all)
		s.Must(err)
	}

	s.Pass(s.upTo(reportTime))
	start()
}

// move asks to move any volume of a service with data. The swarm may refuse that. Otherwise the service follows.
func (s *dataStory) move() {
	for range 3 {
		a := pick(s.story, s.apps[1:]...)
		tasks := running(s.Swarm, a.name())
		if len(tasks) == 0 || a.spread == perNode {
			continue
		}

		task := tasks[0]
		m, to := pick(s.story, task.Mounts...), pick(s.story, s.alive()...)
		if isPath(m.Source) || m.Source == "" || m.Target == cacheDir {
			continue
		}

		set, err := s.Leader().API().MoveVolume(s.Context(), m.Source, to.Name)
		s.Notef("the user moves %s to %s: error %v", m.Source, to, err)
		if err != nil {
			continue
		}

		s.Must(s.awaitChange(set.ID))
		s.Eventually(rescheduleTime, "the task follows its volume", func() error {
			hasFollowed := func(c Container) bool { return c.Node == to && c.Task.Task.Slot == task.Task.Task.Slot }
			if !slices.ContainsFunc(running(s.Swarm, a.name()), hasFollowed) {
				return fmt.Errorf("%s does not run on %s%s", a.name(), to, s.whyWaiting(a))
			}
			return nil
		})
		s.Pass(s.upTo(reportTime))
	}
}

// drain drains a node for a while. Its tasks leave with their data, or wait for it.
func (s *dataStory) drain() {
	n := pick(s.story, s.alive()...)
	s.setAvailability(swarm.NodeAvailabilityDrain, n)
	s.Pass(s.upTo(2 * state.UnnamedWait))
	s.setAvailability(swarm.NodeAvailabilityActive, n)
}

func (s *dataStory) setAvailability(to swarm.NodeAvailability, nodes ...*Node) {
	for _, n := range nodes {
		s.Notef("the user sets the availability of %s to %s", n, to)
		s.Must(s.Leader().SetAvailability(s.Context(), n, to))
	}
}
