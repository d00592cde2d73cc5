package volumeset

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// A volume passes between an ordinary set and one in place when its service changes, as from one replica to several. It
// is never in both. If all volumes of a set pass, the set itself changes its kind, and so keeps its snapshots.

// splitInPlace returns the ordinary sets, and those that are in place or become so.
func (p *Planner) splitInPlace(sets []*state.VolumeSet) (ordinary, inPlace []*state.VolumeSet) {
	for _, s := range sets {
		if s.InPlace || p.becomesInPlace(s) {
			inPlace = append(inPlace, s)
		} else {
			ordinary = append(ordinary, s)
		}
	}
	return ordinary, inPlace
}

// becomesInPlace reports whether an ordinary set would give up all its volumes, because other nodes may use their
// names.
func (p *Planner) becomesInPlace(s *state.VolumeSet) bool {
	if s.Unnamed || len(s.Volumes) == 0 || !p.onlyForBackup(s) {
		return false
	}

	holder := p.View.Node(s.Holder)
	if !hasAll(holder, s.Volumes) {
		return false
	}

	stays := func(name string) bool {
		return !p.wanted(name) || p.spreader(name, holder) == nil || p.View.VolumeSetOn(holder.ID, name) != nil
	}
	return !slices.ContainsFunc(s.Volumes, stays) && s.Change == nil && p.atRest(s)
}

// asInPlace returns a copy of a set that is in place, or becomes so.
func asInPlace(old *state.VolumeSet) *state.VolumeSet {
	s := old.Clone()
	if !s.InPlace {
		s.InPlace = true
		s.Last = nil
		retireOthers(s)
	}
	return s
}

// retireOthers makes all nodes other than the holder delete their snapshots of a set. They keep their volumes.
func retireOthers(s *state.VolumeSet) {
	s.Retired = slices.DeleteFunc(s.Nodes(), func(id string) bool { return id == s.Holder })
	s.Keepers, s.Former = nil, nil
	s.Obeyed = state.Lease{}
	s.Copies = slices.DeleteFunc(s.Copies,
		func(c state.VolumeCopy) bool { return c.Node != s.Holder && c.Node != state.OffSite })
}

// plannedSet returns the set that a batch creates or updates, or nil.
func plannedSet(batch []state.Op) *state.VolumeSet {
	op := batch[len(batch)-1]
	if s, ok := op.Object.(*state.VolumeSet); ok && op.Action != state.Delete {
		return s
	}
	return nil
}

// joinsOrdinarySet reports whether this plan puts a node's volume into an ordinary set.
func (p *Planner) joinsOrdinarySet(n *state.Node, volume string) bool {
	return slices.ContainsFunc(p.plan.Batches, func(batch []state.Op) bool {
		s := plannedSet(batch)
		return s != nil && s.Holder == n.ID && slices.Contains(s.Volumes, volume)
	})
}

// handToOrdinarySets extends the plan's batches with TakeOver. It returns the IDs of the nodes whose sets in place that
// changes. Those get their next step in the next plan.
func (p *Planner) handToOrdinarySets() (nodes map[string]bool) {
	nodes = map[string]bool{}

	var batches [][]state.Op
	for _, batch := range p.plan.Batches {
		s := plannedSet(batch)
		if s == nil || len(p.losing(s)) == 0 {
			batches = append(batches, batch)
			continue
		}

		if !nodes[s.Holder] { // two batches would change the same set
			last := len(batch) - 1
			batches = append(batches, append(batch[:last], p.TakeOver(batch[last])...))
		}
		nodes[s.Holder] = true
	}

	p.plan.Batches = batches
	return nodes
}

// losing returns the sets in place that have volumes of an ordinary set.
func (p *Planner) losing(s *state.VolumeSet) (sets []*state.VolumeSet) {
	for _, name := range s.Volumes {
		other := p.View.VolumeSetOn(s.Holder, name)
		if other != nil && !s.InPlace && !slices.Contains(sets, other) {
			sets = append(sets, other)
		}
	}
	return sets
}

// TakeOver returns the batch for the change of a set. If the set is an ordinary one, the batch also takes its volumes
// out of the sets in place. The set's own change is the last.
func (p *Planner) TakeOver(op state.Op) (ops []state.Op) {
	s := op.Object.(*state.VolumeSet)

	for _, old := range p.losing(s) {
		rest := old.Clone()
		removeMembers(rest, func(name string) bool { return slices.Contains(s.Volumes, name) })

		if len(rest.Volumes) == 0 && op.Action == state.Create && !s.Unnamed {
			continueSet(s, rest)
			op.Action, op.Expected = state.Update, old.Modified
			continue
		}

		if len(rest.Volumes) == 0 {
			dissolve(rest)
		}
		ops = append(ops, state.Op{Action: state.Update, Object: rest, Expected: old.Modified})
	}

	return append(ops, op)
}

// continueSet gives a new set the identity and the snapshots of an old one.
func continueSet(s, old *state.VolumeSet) {
	s.ID, s.Header = old.ID, old.Header
	s.Epoch, s.Recovered = old.Epoch, old.Recovered
	s.Terms += old.Terms

	s.OwnKey = old.OwnKey
	s.BackupOnly = !s.Replicated()
	s.Status, s.Copies = old.Status, old.Copies
	s.Spared, s.Dropped = old.Spared, old.Dropped
	s.Requests, s.Seen = old.Requests, old.Seen
	s.Retired = slices.DeleteFunc(old.Retired, func(id string) bool { return slices.Contains(s.Nodes(), id) })
	s.Reasons = old.Reasons
	s.SetReasons()
}
