package volumeset

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// A set in place (state.VolumeSet.InPlace) backs up what an ordinary set cannot have: a volume whose name other nodes
// may use too, or paths of a machine. It has either only volumes or only paths. It follows the tasks, and not the other
// way round.

// keepUnused is how long a set in place outlasts its last snapshot if no task will wait for it. A stack that is
// deployed again meanwhile continues its snapshots, and a machine that is replaced gets its data back.
const keepUnused = 7 * 24 * time.Hour

// planInPlace plans all sets in place. It comes last in a plan, because the ordinary sets have the first choice.
func (p *Planner) planInPlace(sets []*state.VolumeSet) {
	if len(sets) == 0 && p.storeID() == "" {
		return
	}

	handed := p.handToOrdinarySets()
	p.plan.Tasks = p.plan.Tasks || len(sets) > 0 // a user may go on elsewhere

	byHolder := map[string][]*state.VolumeSet{}
	for _, old := range sets {
		byHolder[old.Holder] = append(byHolder[old.Holder], asInPlace(old))
	}

	var created []*state.VolumeSet
	for _, n := range p.View.Nodes() {
		if p.isSettled(n, byHolder[n.ID]) && !handed[n.ID] {
			created = append(created, p.assignMembers(n, byHolder[n.ID], membersOf(p.replicas[n.ID]))...)
		}
	}

	for _, holder := range slices.Sorted(maps.Keys(byHolder)) {
		for _, s := range byHolder[holder] {
			if !handed[holder] {
				p.commitInPlace(p.View.VolumeSet(s.ID), s)
			}
		}
	}

	for _, s := range created {
		p.stepInPlace(s)
		p.plan.Batches = append(p.plan.Batches, []state.Op{{Action: state.Create, Object: s}})
	}
}

// isSettled reports whether a node's reports tell what it has. After a restore, they lag behind its sets.
func (p *Planner) isSettled(n *state.Node, sets []*state.VolumeSet) bool {
	return n.Answers() && !slices.ContainsFunc(sets, func(s *state.VolumeSet) bool {
		return s.Change != nil || s.Arriving || (s.Last != nil && !p.due(s.Last.Since.Add(linger)))
	})
}

// commitInPlace takes the next step of a set, and adds its batch to the plan.
func (p *Planner) commitInPlace(old, s *state.VolumeSet) {
	ops := p.stepInPlace(s)

	switch {
	case p.over(s):
		ops = append(ops, state.Op{Action: state.Delete, Object: old, Expected: old.Modified})
	case !state.SameJSON(old, s):
		ops = append(ops, state.Op{Action: state.Update, Object: s, Expected: old.Modified})
	}

	if len(ops) > 0 {
		p.plan.Batches = append(p.plan.Batches, ops)
	}
}

// stepInPlace is step for a set in place whose members are up to date.
func (p *Planner) stepInPlace(s *state.VolumeSet) (others []state.Op) {
	s.Problem = ""
	p.forgetGone(s)

	if s.Change != nil {
		others = p.advanceInPlace(s)
	}

	if holder := p.View.Node(s.Holder); holder != nil {
		s.HolderName = holder.Name()
	}

	if s.Change == nil {
		s.Users = slices.DeleteFunc(s.Users, func(u state.VolumeUser) bool { return !p.stillNeeds(s, u) })
		p.adjustInPlacePolicy(s)

		if p.hasEnded(s) {
			dissolve(s)
		}
	}

	p.guard(s)
	if s.Policy.Active() {
		p.followMigrations(s)
	} else {
		s.Migrating = nil
	}
	s.SetReasons()

	return others
}

// stillNeeds reports whether one of a set's Users would need the set back. assignMembers knows better while the holder
// answers.
func (p *Planner) stillNeeds(s *state.VolumeSet, u state.VolumeUser) bool {
	service := p.View.ServiceByName(u.Service)
	if p.View.Node(s.Holder).Answers() {
		return service != nil
	}

	if !p.usage.StillUses(s, u) {
		return false
	}
	if service.Mode().PerNode() || s.IsWritten() {
		return true
	}

	// A replica that only reads the files can do with those of another node.
	_, isRestoredSwarm := p.View.Cluster().Restored()
	isThere := func(o *state.VolumeSet) bool {
		return p.View.Node(o.Holder).Answers() && o.Open() && (!isRestoredSwarm || o.WasRestored())
	}
	return slices.ContainsFunc(s.Volumes,
		func(name string) bool { return !slices.ContainsFunc(p.View.InPlaceSets(name), isThere) })
}

// adjustInPlacePolicy gives a set the policy that satisfies its services. Without any, the set keeps its policy until
// their last writes are in the store.
func (p *Planner) adjustInPlacePolicy(s *state.VolumeSet) {
	services := p.services(s)
	if p.storeID() == "" || (len(services) == 0 && !p.lacksLastWrites(s)) {
		s.Policy, s.OffSiteSecret = state.CopyPolicy{}, ""
		return
	}

	s.OffSiteSecret = p.storeID()
	if len(services) == 0 {
		return
	}

	s.Policy = state.CopyPolicy{}
	for _, service := range services {
		s.Policy = merge(s.Policy, state.BackupPolicy(service.Spec.Labels))
	}
}

func (p *Planner) lacksLastWrites(s *state.VolumeSet) bool {
	canTake := s.Policy.Active() && p.View.Node(s.Holder).Answers() && s.Status.Err == ""
	return canTake && !s.HasFinal(state.OffSite)
}

// hasEnded reports whether a set has nothing left to back up, or to bring back. Its off-site snapshots stay.
func (p *Planner) hasEnded(s *state.VolumeSet) bool {
	if len(s.Volumes) == 0 {
		return true
	}

	lastSnapshot := cmp.Or(s.Copy(state.OffSite).Taken, s.Copy(s.Holder).Taken)
	if p.View.Node(s.Holder) != nil {
		// The snapshots of a volume end with it, but nobody removes a path through the swarm.
		isUnused := len(s.Users) == 0 && !s.Policy.Active()
		return len(s.Paths) > 0 && isUnused && p.due(lastSnapshot.Add(keepUnused))
	}

	_, isRestoredSwarm := p.View.Cluster().Restored()
	switch {
	case len(s.Users) == 0:
		return true
	case isRestoredSwarm: // the store may have more than the swarm's backup knew
		return false
	case s.Copy(state.OffSite).Snapshot == "":
		return !s.Recovered
	}

	isAwaited := slices.ContainsFunc(p.services(s), func(o *state.Service) bool { return !o.Mode().PerNode() })
	return !isAwaited && !s.Recovered && p.due(lastSnapshot.Add(keepUnused))
}
