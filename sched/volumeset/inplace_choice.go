package volumeset

import (
	"cmp"
	"path"
	"slices"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// selection is what a node's sets in place should have.
type selection struct {
	// members are in the order of their names. A path includes the uses of the paths below it.
	members []*item
	// refused says why a path does not join by itself.
	refused map[string]state.GapCause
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

	joined, refused := p.selectPaths(n, paths)
	chosen.refused = refused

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

	mounters := p.mounters[it.name]
	switch {
	case len(mounters) == 0: // it is named after its node
		return true
	case slices.ContainsFunc(mounters, replicaAsks):
		return false
	case p.spreader(it.name, n) != nil:
		return true
	}

	isUndecided := len(p.usage.NodesWithData(it.name)) > 1 && p.backupHolder(it.name) == nil
	return isUndecided && it.uses[0].task == nil
}

// selectPaths returns the paths of a node that are backed up, including nested ones, and why others are not. Snapshots
// are stored on the node first, so the paths that join by themselves may fill only half of its free disk. The smallest
// come first.
func (p *Planner) selectPaths(n *state.Node, paths []*item) (joined []*item, refused map[string]state.GapCause) {
	refused = map[string]state.GapCause{}

	var candidates []*item
	for _, it := range paths {
		found := machinePath(n, it.path)
		set := p.setWithPath(n, it.path)

		switch choice, _ := it.choice(); {
		case choice == state.BackupDeclined:
		case found != nil && found.Err != "":
			// It would fail the snapshots of its set. That is right only if they would otherwise lose data.
			if set != nil && hasSnapshots(set) && it.isWritten() {
				joined = append(joined, it)
			}
		case set != nil:
			joined = append(joined, it)
		case found == nil:
		case choice == state.BackupAlways:
			joined = append(joined, it)
		case found.Shared:
			refused[it.path] = state.GapShared
		case p.isAddedByUpgrade(it) && (!found.Counted || found.Size > state.MaxUpgradedPath):
			refused[it.path] = state.GapUndecided
		case p.hasSize(n, it, found) && n.Disk.Snapshots > 0:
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
			refused[it.path] = state.GapTooLarge
		}
	}

	return joined, refused
}

// isAddedByUpgrade reports whether a path outside the project has a service from before state.Backups.Upgraded.
func (p *Planner) isAddedByUpgrade(it *item) bool {
	backups := p.View.Cluster().Backups
	if backups == nil || it.is(state.DataProject) {
		return false
	}
	return slices.ContainsFunc(it.uses, func(u use) bool { return u.service.CreatedAt.Before(backups.Upgraded) })
}

// hasSize reports whether the size that a node has reported can decide about a path. A swarm without feature.AllPaths
// has no reports that are Counted, and backs up a project's paths and the recorded directories.
func (p *Planner) hasSize(n *state.Node, it *item, found *state.MachinePath) bool {
	if found.Counted || it.is(state.DataProject) {
		return true
	}

	isIt := func(at state.DataPath) bool { return at.Kind == state.PathDirectory && at.Path == it.path }
	return !feature.AllPaths.At(p.View.Level()) && slices.ContainsFunc(n.Paths, isIt)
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
