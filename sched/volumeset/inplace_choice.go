package volumeset

import (
	"cmp"
	"path"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// selection is what a node's sets in place should have.
type selection struct {
	// members are in the order of their names. A path includes the uses of the paths below it.
	members []*item
	// tooLarge are the paths that would join if they fitted.
	tooLarge []string
}

// selectItems decides which of a node's items belong in sets in place.
func (p *Planner) selectItems(n *state.Node, items []*item) (chosen selection) {
	var paths []*item
	for _, it := range items {
		switch {
		case it.path != "":
			paths = append(paths, it)
		case p.staysInPlace(n, it):
			chosen.members = append(chosen.members, it)
		}
	}

	joined, tooLarge := p.selectPaths(n, paths)
	chosen.tooLarge = tooLarge

	for _, outer := range outermost(joined) {
		member := &item{name: outer.name, path: outer.path}
		for _, it := range paths {
			if state.IsWithin(it.path, outer.path) {
				member.uses = append(member.uses, it.uses...)
			}
		}
		chosen.members = append(chosen.members, member)
	}

	slices.SortFunc(chosen.members, func(a, b *item) int { return cmp.Compare(a.name, b.name) })
	return chosen
}

// staysInPlace reports whether a node's volume is backed up by a set in place.
func (p *Planner) staysInPlace(n *state.Node, it *item) bool {
	if choice, _ := it.choice(); choice != state.BackupAlways {
		return false
	}

	isMember := p.View.VolumeSetOn(n.ID, it.name) != nil
	if v := n.Volume(it.name); !isMember && (v == nil || v.Unchanged) {
		return false
	}

	other := p.View.VolumeSetOf(it.name)
	if other == nil {
		return isMember || p.isPerNode(n, it) // a member stays until an ordinary set takes it over
	}

	// Another node's volume of this name has an ordinary set. This one counts if a task uses it all the same.
	hasTask := slices.ContainsFunc(it.uses, func(u use) bool { return u.task != nil })
	return other.Holder != n.ID && hasTask && (isMember || p.atRest(other))
}

// isPerNode reports whether a node's volume cannot have an ordinary set, because other nodes may use its name, too.
func (p *Planner) isPerNode(n *state.Node, it *item) bool {
	if u := it.uses[0]; u.Kind == state.DataUnnamed || u.Kind == state.DataCache {
		return state.Spreads(u.service, "") || !state.IsKept(it.name)
	}

	places := p.places[it.name]
	switch {
	case len(places) == 0: // it is named after its node
		return true
	case slices.ContainsFunc(places, asksAt):
		return false
	case p.spreader(it.name, n) != nil:
		return true
	}

	isUndecided := len(p.having(it.name)) > 1 && p.backupHolder(it.name) == nil
	return isUndecided && it.uses[0].task == nil
}

// selectPaths returns the paths of a node that are backed up, including nested ones, and those that do not fit.
// Snapshots are stored on the node first, so the paths that join by themselves may fill only half of its free disk. The
// smallest come first.
func (p *Planner) selectPaths(n *state.Node, paths []*item) (joined []*item, tooLarge []string) {
	var candidates []*item
	for _, it := range paths {
		found := machinePath(n, it.path)
		set := p.setWithPath(n, it.path)

		switch choice := p.pathChoice(n, it); {
		case choice != state.BackupAlways && choice != state.BackupIfItFits:
		case found != nil && found.Err != "":
			// It would fail the snapshots of its set. That is right only if they would otherwise lose data.
			if set != nil && hasSnapshots(set) && it.isWritten() {
				joined = append(joined, it)
			}
		case set != nil, it.is(state.DataDatabase):
			joined = append(joined, it)
		case found == nil:
		case choice == state.BackupAlways:
			joined = append(joined, it)
		case n.Disk.Snapshots > 0:
			candidates = append(candidates, it)
		}
	}

	slices.SortStableFunc(candidates, func(a, b *item) int { return cmp.Compare(sizeOf(n, a.path), sizeOf(n, b.path)) })
	for _, it := range candidates {
		with := append(slices.Clone(joined), it)
		isStoredAnyway := !slices.Contains(outermost(with), it)

		if isStoredAnyway || p.unstoredBytes(n, with) <= n.Disk.Snapshots/2 {
			joined = with
		} else {
			tooLarge = append(tooLarge, it.path)
		}
	}

	return joined, tooLarge
}

// pathChoice is item.choice for a path. A restored path stays in the backup, although its new node may not know that
// the swarm had created it.
func (p *Planner) pathChoice(n *state.Node, it *item) state.BackupChoice {
	choice, _ := it.choice()
	if s := p.View.VolumeSetOn(n.ID, it.name); choice == state.BackupLeftOut && s != nil && wasRestored(s) {
		return state.BackupAlways
	}
	return choice
}

// unstoredBytes returns the size of those of the paths that have no snapshot on their node yet.
func (p *Planner) unstoredBytes(n *state.Node, paths []*item) (sum int64) {
	for _, it := range outermost(paths) {
		if s := p.setWithPath(n, it.path); s == nil || s.Copy(n.ID).Snapshot == "" {
			sum += sizeOf(n, it.path)
		}
	}
	return sum
}

// setWithPath returns the set that stores a path of a node, as a member or as a part of one. It may return nil.
func (p *Planner) setWithPath(n *state.Node, at string) *state.VolumeSet {
	for dir := at; ; dir = path.Dir(dir) {
		if s := p.View.VolumeSetOn(n.ID, state.PathVolume(dir)); s != nil || dir == path.Dir(dir) {
			return s
		}
	}
}

// outermost returns the paths that are not below another of them.
func outermost(paths []*item) []*item {
	return slices.DeleteFunc(slices.Clone(paths), func(it *item) bool {
		return slices.ContainsFunc(paths, func(o *item) bool { return o != it && state.IsWithin(it.path, o.path) })
	})
}

// machinePath returns what a node has reported about a path, or nil.
func machinePath(n *state.Node, at string) *state.MachinePath {
	i := slices.IndexFunc(n.MachinePaths, func(m state.MachinePath) bool { return m.Path == at })
	if i < 0 {
		return nil
	}
	return &n.MachinePaths[i]
}

func sizeOf(n *state.Node, at string) int64 {
	if found := machinePath(n, at); found != nil {
		return found.Size
	}
	return 0
}
