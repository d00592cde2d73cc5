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
	members []*member
	// refused says why a path does not join by itself.
	refused map[string]state.GapCause
}

// selectMembers decides which of the volumes and paths that services use on a node belong in sets in place.
func (p *Planner) selectMembers(n *state.Node, inUse []*member) (chosen selection) {
	var paths []*member
	for _, m := range inUse {
		switch {
		case m.path != "":
			paths = append(paths, m)
		case p.staysInPlace(n, m):
			chosen.members = append(chosen.members, m)
		}
	}

	joined, refused := p.selectPaths(n, paths)
	chosen.refused = refused

	for _, outer := range outermost(joined) {
		whole := &member{name: outer.name, path: outer.path}
		for _, m := range paths {
			if state.IsWithin(m.path, outer.path) {
				whole.uses = append(whole.uses, m.uses...)
			}
		}
		chosen.members = append(chosen.members, whole)
	}

	slices.SortFunc(chosen.members, func(a, b *member) int { return cmp.Compare(a.name, b.name) })
	return chosen
}

// staysInPlace reports whether a node's volume is backed up by a set in place.
func (p *Planner) staysInPlace(n *state.Node, m *member) bool {
	if choice, _ := m.choice(); choice != state.BackupAlways {
		return false
	}

	isMember := p.View.VolumeSetOn(n.ID, m.name) != nil
	if v := n.Volume(m.name); !isMember && (v == nil || v.Unchanged) {
		return false
	}

	other := p.View.VolumeSetOf(m.name)
	if other == nil {
		return isMember || p.isPerNode(n, m) // a member stays until an ordinary set takes it over
	}

	// Another node's volume of this name has an ordinary set. This one is a replica's data all the same.
	return other.Holder != n.ID && (isMember || p.atRest(other))
}

// isPerNode reports whether a node's volume cannot have an ordinary set, because other nodes may use its name, too.
func (p *Planner) isPerNode(n *state.Node, m *member) bool {
	if u := m.uses[0]; u.Kind == state.DataUnnamed || u.Kind == state.DataCache {
		return state.Spreads(u.Service, "") || !state.IsKept(m.name)
	}

	mounters := p.mounters[m.name]
	if len(mounters) == 0 { // it is named after its node
		return true
	}
	return !slices.ContainsFunc(mounters, replicaAsks) && p.spreader(m.name, n) != nil
}

// selectPaths returns the paths of a node that are backed up, including nested ones, and why others are not. Snapshots
// are stored on the node first, so the paths that join by themselves may fill only half of its free disk. The smallest
// come first.
func (p *Planner) selectPaths(n *state.Node, paths []*member) (joined []*member, refused map[string]state.GapCause) {
	refused = map[string]state.GapCause{}

	var candidates []*member
	for _, m := range paths {
		found := machinePath(n, m.path)
		set := p.setWithPath(n, m.path)

		switch choice, _ := m.choice(); {
		case choice == state.BackupDeclined:
		case found != nil && found.Err != "":
			// It would fail the snapshots of its set. That is right only if they would otherwise lose data.
			if set != nil && hasSnapshots(set) && m.isWritten() {
				joined = append(joined, m)
			}
		case set != nil:
			joined = append(joined, m)
		case found == nil || found.Special:
		case choice == state.BackupAlways:
			joined = append(joined, m)
		case found.Shared:
			refused[m.path] = state.GapShared
		case p.isAddedByUpgrade(m) && (!found.Counted || found.Size > state.MaxUpgradedPath):
			refused[m.path] = state.GapUndecided
		case p.hasSize(n, m, found) && n.Disk.Snapshots > 0:
			candidates = append(candidates, m)
		}
	}

	bySize := func(a, b *member) int { return cmp.Compare(sizeOf(n, a.path), sizeOf(n, b.path)) }
	slices.SortStableFunc(candidates, bySize)
	for _, m := range candidates {
		with := append(slices.Clone(joined), m)
		isStoredAnyway := !slices.Contains(outermost(with), m)

		if isStoredAnyway || p.unstoredBytes(n, with) <= n.Disk.Snapshots/2 {
			joined = with
		} else {
			refused[m.path] = state.GapTooLarge
		}
	}

	return joined, refused
}

// isAddedByUpgrade reports whether a path outside the project has a service from before state.Backups.Upgraded.
func (p *Planner) isAddedByUpgrade(m *member) bool {
	backups := p.View.Cluster().Backups
	if backups == nil || m.is(state.DataProject) {
		return false
	}
	return slices.ContainsFunc(m.uses, func(u state.Use) bool { return u.Service.CreatedAt.Before(backups.Upgraded) })
}

// hasSize reports whether the size that a node has reported can decide about a path. A swarm without feature.AllPaths
// has no reports that are Counted, and backs up a project's paths and the recorded directories.
func (p *Planner) hasSize(n *state.Node, m *member, found *state.MachinePath) bool {
	if found.Counted || m.is(state.DataProject) {
		return true
	}

	return !feature.AllPaths.At(p.View.Level()) && p.usage.Find(n.ID, m.path).Exists()
}

// unstoredBytes returns the size of those of the paths that have no snapshot on their node yet.
func (p *Planner) unstoredBytes(n *state.Node, paths []*member) (sum int64) {
	for _, m := range outermost(paths) {
		if s := p.setWithPath(n, m.path); s == nil || s.Copy(n.ID).Snapshot == "" {
			sum += sizeOf(n, m.path)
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
func outermost(paths []*member) []*member {
	return slices.DeleteFunc(slices.Clone(paths), func(m *member) bool {
		return slices.ContainsFunc(paths, func(o *member) bool { return o != m && state.IsWithin(m.path, o.path) })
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
