package swarmtest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// pickVictim returns a node that the swarm can do without. The more data it has, the likelier it is.
func (s *dataStory) pickVictim() *Node {
	nodes := s.alive()
	for _, c := range running(s.Swarm, s.apps[0].name()) {
		nodes = append(nodes, c.Node, c.Node)
	}
	for _, d := range s.ledger.datasets(isInUse) {
		nodes = append(nodes, d.node, d.node)
	}

	if len(s.Managers) == 1 || slices.Contains(s.Managers, s.removed) {
		nodes = slices.DeleteFunc(nodes, func(n *Node) bool { return slices.Contains(s.Managers, n) })
	}
	return pick(s.story, nodes...)
}

func isOn(n *Node) func(*dataset) bool  { return func(d *dataset) bool { return d.node == n } }
func besides(n *Node) func(string) bool { return func(place string) bool { return place != n.ID } }
func isOffSite(place string) bool       { return place == state.OffSite }
func anywhere(string) bool              { return true }

// isInUse reports whether a task is writing to a dataset.
func isInUse(d *dataset) bool { return time.Since(d.last()) < time.Second }

// powerOff powers off some nodes that will return. Only a service that asks for a failover may lose writes meanwhile.
func (s *dataStory) powerOff(nodes ...*Node) {
	view := s.View()
	for _, n := range nodes {
		n.PowerOff()
		s.ledger.lose(view, func(d *dataset) bool { return d.node == n && d.app.failsOver() }, besides(n))
	}
}

// reboot lets a node stay away for minutes. A service with only a cache goes on elsewhere, and so does one that asks
// for a failover. The others wait for their data, and `status` says so.
func (s *dataStory) reboot() {
	n := s.pickVictim()
	hadData := s.ledger.datasets(func(d *dataset) bool { return d.node == n && isInUse(d) })
	s.powerOff(n)

	s.Eventually(rescheduleTime, "the service with only a cache goes on",
		func() error { return s.checkRunning(s.apps[0]) })
	s.Pass(rescheduleTime + state.UnnamedWait)
	s.endIfFailed()

	for _, d := range hadData {
		switch {
		case d.app.failsOver():
			s.Eventually(time.Minute, "the failover", func() error { return s.checkRunning(d.app) })
		case d.app.spread != perNode:
			s.awaitError(d.app.name())
		}
	}

	n.Start()
}

// deleteVolume lets a volume vanish while the stack is stopped. Its task waits until the user has restored it, or has
// brought it back.
func (s *dataStory) deleteVolume() {
	candidates := s.ledger.datasets(func(d *dataset) bool {
		return isInUse(d) && !isPath(d.source) && !d.app.isLoose
	})
	deleted := pick(s.story, candidates...)

	start := s.stopStack()
	s.Pass(s.upTo(reportTime))

	view := s.View()
	set := deleted.setIn(view)
	isRestored := !lastCopied(set, anywhere).IsZero() && (deleted.app.failsOver() || !s.chance(4))
	if isRestored {
		s.ledger.lose(view, func(d *dataset) bool { return d.setIn(view) == set }, anywhere)
	}
	bringBack := deleted.node.DeleteVolume(deleted.source)

	s.Pass(pick(s.story, 0, s.upTo(2*reportTime)))
	start()
	s.Pass(reportTime)
	if s.checkRunning(deleted.app) == nil { // it has failed over, or the ledger has a complaint
		return
	}

	s.awaitError(deleted.app.name())
	if isRestored {
		// The swarm refuses if only the holder could take the set, and its other volumes there would be replaced.
		_, err := s.Leader().API().FailOver(s.Context(), api.ExactRef(set), api.Failover{})
		s.Notef("the user restores %s: error %v", deleted.source, err)
		if err == nil || len(set.Volumes) == 1 {
			s.Must(err)
			s.Must(s.awaitChange(set.ID))
			return
		}
	}

	bringBack()
}

// unmountDisk lets a directory with data vanish during a reboot, or while the stack is stopped. Its task waits until
// the disk is mounted again, and the backup keeps its files.
func (s *dataStory) unmountDisk() {
	candidates := s.ledger.datasets(func(d *dataset) bool { return isInUse(d) && isPath(d.source) })
	if len(candidates) == 0 {
		return
	}
	d := pick(s.story, candidates...)
	unmount := pick(s.story, d.node.Unmount, d.node.UnmountParent)

	resume := d.node.Start
	if d.app.isLoose || s.chance(2) {
		s.powerOff(d.node)
	} else {
		resume = s.stopStack()
	}
	mountAgain := unmount(d.source)
	s.Pass(pick(s.story, 0, s.upTo(2*reportTime)))
	resume()

	s.Pass(rescheduleTime)
	s.awaitError(d.app.name())
	if s.hasBackups || s.chance(2) {
		s.checkBackupWithoutDisk(d)
	}

	s.Pass(s.upTo(2 * state.UnnamedWait))
	mountAgain()
}

// checkBackupWithoutDisk fails if the backup has lost a dataset whose disk is not mounted, or passes a rehearsal
// without it.
func (s *dataStory) checkBackupWithoutDisk(d dataset) {
	hadFiles := s.hasBackups && s.NewestBackup(d.node, d.source).Origin == d.origin
	s.keepBackups()
	s.Pass(reportTime)

	if set := d.setIn(s.View()); set != nil {
		_, err := s.Leader().API().TakeSnapshot(s.Context(), api.ExactRef(set))
		s.Notef("the user asks for a snapshot of %s: error %v", d.source, err)
		s.Pass(reportTime)
	}
	report := s.Leader().Rehearse()

	switch hasFiles := s.NewestBackup(d.node, d.source).Origin == d.origin; {
	case hadFiles && !hasFiles:
		s.Errorf("the newest backup of %s no longer has its files", &d)
	case report.Passed && !hasFiles:
		s.Errorf("the rehearsal passes, although the backup lacks %s", &d)
	}
}

// rehearse expects the rehearsal to pass, and to list what the backup leaves out.
func (s *dataStory) rehearse() {
	s.keepBackups()
	report := pick(s.story, s.managers()...).Rehearse()
	if failed := report.FirstFailed(); failed != nil {
		s.Must(fmt.Errorf("a good backup fails its rehearsal: %s: %s", failed.Title(), failed.Failures))
	}

	for _, a := range s.apps {
		for _, source := range a.leftOut {
			if !a.isStranded && !strings.Contains(strings.Join(report.Omitted, "\n"), source) {
				s.Errorf("the rehearsal does not list %s of %s as left out, only %q", source, a.name(), report.Omitted)
			}
		}
	}

	s.surveyBackup()
}

// strand excuses the services whose user has exempted the data that is now lost. They still must not start empty.
func (s *dataStory) strand(isLost func(*dataset) bool) {
	for _, d := range s.ledger.datasets(isLost) {
		d.app.isStranded = d.app.isExempt
	}
}

// restoreAll runs `volume restore --all`, and follows its advice: the user names a node for what stays on its machine,
// and gives up a global service's data if each node has its own.
func (s *dataStory) restoreAll() {
	for err := s.RestoreVolumes(); err != nil; err = s.RestoreVolumes() {
		s.Notef("that fails: %v", err)
		s.endIfFailed()

		view := s.View()
		isLeft := func(set *state.VolumeSet) bool {
			return set.InPlace && view.Node(set.Holder) == nil && len(set.Users) > 0
		}
		i := slices.IndexFunc(view.VolumeSets(), isLeft)
		if i < 0 {
			s.Must(err)
		}

		set := view.VolumeSets()[i]
		switch {
		case s.restoreOnAnyNode(set):
		case s.removed != nil && set.Users[0].Slot == 0:
			s.Notef("the user gives up %s", set.Ref())
			const force = true
			s.Must(s.Leader().API().RemoveVolume(s.Context(), api.ExactRef(set), "", force))
		default:
			s.Must(err)
		}
	}
}

// restoreOnAnyNode is `volume restore --node`. It reports whether a node has taken the set.
func (s *dataStory) restoreOnAnyNode(set *state.VolumeSet) bool {
	nodes := s.alive()
	for _, i := range s.rand.Perm(len(nodes)) {
		_, err := s.Leader().API().FailOver(s.Context(), api.ExactRef(set), api.Failover{Node: nodes[i].Name})
		s.Notef("the user restores %s on %s: error %v", set.Ref(), nodes[i], err)
		if err == nil {
			s.Must(s.awaitChange(set.ID))
			return true
		}
	}
	return false
}

// loseNode loses a node for good, and restores its data on the others.
func (s *dataStory) loseNode() {
	s.rehearse()
	n := s.pickVictim()
	view := s.View()
	n.PowerOff()
	s.removed = n
	s.ledger.lose(view, isOn(n), besides(n))
	s.strand(isOn(n))

	s.Pass(s.upTo(2 * state.UnnamedWait))
	s.removeNode(n.ID)
	s.Pass(s.upTo(reportTime))
	s.restoreAll()
}

// loseEverything recovers on new machines after a rehearsal. All data that tasks were using has to come back.
func (s *dataStory) loseEverything() {
	s.rehearse()
	s.Pass(pick(s.story, 0, s.upTo(time.Minute)))

	old, removed, view := s.Swarm, s.removed, s.View()
	s.ledger.forget(func(d *dataset) bool { return d.app.spread == perNode && !isInUse(d) })
	old.PowerOff()

	everything := func(*dataset) bool { return true }
	s.ledger.lose(view, everything, isOffSite)
	s.ledger.replace(old)
	s.strand(everything)

	s.removed = nil
	if s.chance(2) {
		s.Swarm = old.RecoverOnNamesakes()
	} else {
		s.Swarm = old.Recover(Size{Managers: len(old.Managers), Workers: len(old.Workers)})
	}

	s.prepareMachines()
	s.RemoveLostNodes()
	s.Pass(pick(s.story, 0, s.upTo(2*state.UnnamedWait)))
	s.restoreAll()
	s.TakeOver()

	s.Eventually(5*time.Minute, "the whole recovery", func() error {
		s.endIfFailed()
		for _, d := range s.ledger.datasets(func(d *dataset) bool { return d.isAdrift && !d.app.isStranded }) {
			return fmt.Errorf("%s has not come back%s", &d, s.whyWaiting(d.app))
		}
		return nil
	})

	if !s.chance(3) {
		s.letReturn(old, removed)
	}
}

// letReturn boots the machines of a swarm that has been replaced, and uses it. Its successor is off meanwhile, so any
// change of the store is the old swarm's.
func (s *dataStory) letReturn(old *Swarm, removed *Node) {
	s.Pass(pick(s.story, 0, s.upTo(time.Minute)))
	view := s.View()
	s.PowerOff()
	s.ledger.lose(view, func(d *dataset) bool { return d.app.failsOver() }, isOffSite)
	before := s.StoredObjects()

	s.Notef("the old swarm returns")
	for _, n := range old.Nodes {
		if n != removed {
			n.Start()
		}
	}
	s.useReplaced(old)
	old.PowerOff()

	after := s.StoredObjects()
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if after[name] != before[name] {
			s.Errorf("the replaced swarm has changed or deleted %s", name)
		}
		delete(after, name)
	}
	if len(after) > 0 {
		s.Errorf("the replaced swarm has written %v", slices.Sorted(maps.Keys(after)))
	}

	s.Heal()
}

// useReplaced makes changes that would lead to backups, and expects `status` to say why there are none.
func (s *dataStory) useReplaced(old *Swarm) {
	for range 3 {
		old.Pass(15 * time.Second)
		_, err := createConfig(old.Context(), old.Leader())
		old.Must(err)
	}

	for _, set := range old.View().VolumeSets() {
		if len(set.Volumes) > 0 {
			_, err := old.Leader().API().TakeSnapshot(old.Context(), api.ExactRef(set))
			old.Notef("the user asks for a snapshot of %s: error %v", set.Name(), err)
		}
	}

	old.Pass(time.Minute)
	problems, err := old.Leader().Problems(old.Context())
	old.Must(err)
	if err := mentions(problems, "replaced"); err != nil {
		old.Errorf("status does not say that the swarm has been replaced: %v", err)
	}
}
