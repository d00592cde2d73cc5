package swarmtest

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// names gives images and paths their names in one run of a seed. It draws none of the story's random numbers.
type names interface {
	word(familiar string) string
	// path keeps the nesting of paths.
	path(familiar string) string
}

type familiarNames struct{}

func (familiarNames) word(familiar string) string { return familiar }
func (familiarNames) path(familiar string) string { return familiar }

// randomNames are on none of the product's lists.
type randomNames struct{ seed uint64 }

func (r randomNames) word(familiar string) string {
	sum := sha256.Sum256(fmt.Append(nil, r.seed, familiar))
	return fmt.Sprintf("%x", sum[:4])
}

func (r randomNames) path(familiar string) (random string) {
	for element := range strings.SplitSeq(strings.TrimPrefix(familiar, "/"), "/") {
		random += "/" + r.word(element)
	}
	return random
}

// treatment is what a swarm has done with the files at each mount, other than the listed caches. Its keys are
// statements without any name of an image or a path, such as "mount 2 of shop_app1 is kept".
type treatment map[string]bool

// note records whether a statement is true for one task. It has to be true for all tasks of the service.
func (t treatment) note(f filesInUse, what string, isTrue bool) {
	statement := fmt.Sprintf("mount %d of %s is %s", f.number, f.app.name(), what)
	wasTrue, wasNoted := t[statement]
	t[statement] = isTrue && (wasTrue || !wasNoted)
}

// filesInUse are the files that a running task has at one of its mounts.
type filesInUse struct {
	app  *app
	task Container
	Mount
	number int // of the mount, in the order in which the service has drawn them
	origin string
}

// filesInUse returns the files of all running tasks, other than the listed caches.
func (s *dataStory) filesInUse() (all []filesInUse) {
	for _, a := range s.apps {
		for _, c := range running(s.Swarm, a.name()) {
			for i, target := range slices.Concat(a.data, a.settings) {
				m := c.Mount(target)
				if origin := c.Node.Read(m.Source).Origin; origin != "" {
					all = append(all, filesInUse{app: a, task: c, Mount: m, number: i + 1, origin: origin})
				}
			}
		}
	}
	return all
}

// isFoundBy reports whether a container has started with the files.
func (f filesInUse) isFoundBy(c Container) bool { return c.Mount(f.Target).Found.Origin == f.origin }

// survey finds out by trial which files the swarm keeps and awaits.
func (s *dataStory) survey() {
	s.surveyKept()
	s.settle()

	s.surveyAwaited(s.Workers, func() (back func()) {
		s.powerOff(s.Workers...)
		return s.Heal
	})
	s.settle()

	s.surveyAwaited(s.Managers, func() (back func()) { // the swarm cannot do without them all
		s.setAvailability(swarm.NodeAvailabilityDrain, s.Managers...)
		return func() { s.setAvailability(swarm.NodeAvailabilityActive, s.Managers...) }
	})
}

// surveyKept replaces all tasks, and notes which files one of the next tasks has found.
func (s *dataStory) surveyKept() {
	before := s.filesInUse()
	s.deployApps()
	for _, a := range s.apps {
		if a.isLoose {
			s.restart(a)
		}
	}

	for _, f := range before {
		s.treatment.note(f, "kept", slices.ContainsFunc(running(s.Swarm, f.app.name()), f.isFoundBy))
	}
}

// restart is `docker service update --force` for a service with one task.
func (s *dataStory) restart(a *app) {
	s.Notef("the user restarts %s", a.name())
	ctx, docker := s.Context(), s.Leader().Docker()
	service, _, err := docker.ServiceInspectWithRaw(ctx, a.name(), swarm.ServiceInspectOptions{})
	s.Must(err)

	began := time.Now()
	service.Spec.TaskTemplate.ForceUpdate++
	_, err = docker.ServiceUpdate(ctx, service.ID, service.Version, service.Spec, swarm.ServiceUpdateOptions{})
	s.Must(err)

	s.Eventually(time.Minute, "the restart of "+a.name(), func() error {
		isNew := func(c Container) bool { return !c.Started.Before(began) }
		if !slices.ContainsFunc(running(s.Swarm, a.name()), isNew) {
			return fmt.Errorf("it has no new task%s", s.whyWaiting(a))
		}
		return nil
	})
}

// surveyAwaited takes some nodes away for longer than any limited wait. It notes which of their files no replica has
// started without.
func (s *dataStory) surveyAwaited(nodes []*Node, takeAway func() (back func())) {
	before := slices.DeleteFunc(s.filesInUse(), func(f filesInUse) bool { return !slices.Contains(nodes, f.task.Node) })
	began := time.Now()

	back := takeAway()
	s.Pass(rescheduleTime + state.UnnamedWait)

	for _, f := range before {
		startedWithout := func(c Container) bool {
			isSuccessor := c.Started.After(began) && c.Task.Task.Slot == f.task.Task.Task.Slot
			return isSuccessor && !f.isFoundBy(c)
		}
		s.treatment.note(f, "awaited", !slices.ContainsFunc(s.Containers(f.app.name()), startedWithout))
	}
	back()
}

// surveyBackup notes which files are in the off-site store, after a rehearsal has passed. No passed rehearsal may lack
// a service's data, unless its user has exempted that.
func (s *dataStory) surveyBackup() {
	for _, f := range s.filesInUse() {
		isBackedUp := s.NewestBackup(f.task.Node, f.Source).Origin == f.origin
		s.treatment.note(f, "backed up", isBackedUp)

		if !isBackedUp && !f.app.isExempt {
			s.Errorf("the rehearsal has passed, although the backup lacks %s of %s (%s on %s)", f.Target, f.app.name(),
				f.Source, f.task.Node)
		}
	}
}
