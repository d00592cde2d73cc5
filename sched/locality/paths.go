package locality

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Directories of the machine and kept unnamed volumes tie a task once their node has reported them: the spec alone does
// not say whether a path has files, nor where an image has unnamed volumes.

// pathTie is the node with a task's directory or kept volume, or why the task has to wait for it.
type pathTie struct {
	node *state.Node
	path state.DataPath
	// loose is set while no data is known to be there. The task then prefers the node, but does not wait for it.
	loose bool
	hold  reason.Message
}

// pathOn returns the path on a node that matters most to a task.
func (m *Map) pathOn(n *state.Node, r *Spec, t *state.Task) (best state.DataPath, found bool) {
	if n == nil {
		return best, false
	}
	for _, p := range n.Paths {
		if m.usesPath(n, r, t, p) && (!found || m.weight(n, r, t, p) > m.weight(n, r, t, best)) {
			best, found = p, true
		}
	}
	return best, found
}

// weight ranks the paths of a task by how strongly they tie it to their node.
func (m *Map) weight(n *state.Node, r *Spec, t *state.Task, p state.DataPath) int {
	isDirectory := p.Kind == state.PathDirectory
	switch at := m.tieTo(n, t, p); {
	case isDirectory && !p.IsCacheFor(r.Spec.ContainerSpec):
		return 4
	case !isDirectory && at.isNeeded(m.services[t.ServiceID]):
		return 3
	case isDirectory:
		return 2
	case !at.loose:
		return 1
	}
	return 0
}

// usesPath reports whether a path of a node is a directory or kept volume that ties a task to the node.
func (m *Map) usesPath(n *state.Node, r *Spec, t *state.Task, p state.DataPath) bool {
	s := m.services[t.ServiceID]
	if s == nil {
		return false
	}
	if p.Kind != state.PathDirectory {
		return p.KeptFor(&s.Spec) && p.Slot == t.Slot && t.GetsKept()
	}
	mounts := func(bind mount.Mount) bool { return m.volumeName(bind.Source, n, t) == p.Path }
	return state.TiedByDirectories(s) && slices.ContainsFunc(r.binds, mounts)
}

// claimedPath returns the tie of a task to the node on which its slot claims a directory or kept volume.
func (m *Map) claimedPath(r *Spec, t *state.Task) (best pathTie) {
	isUsed := func(h state.Holding) bool { return m.usesPath(h.Node, r, t, *h.Path) }

	for _, c := range m.inventory.SlotClaims(t.ServiceName, t.Slot) {
		if c.Kind == "" || !slices.ContainsFunc(m.inventory.Claimed(c), isUsed) {
			continue
		}

		p, _ := m.pathOn(c.Node, r, t)
		if at := m.tieTo(c.Node, t, p); best.node == nil || (best.loose && !at.loose) {
			best = at
		}
	}
	return best
}

// choosePath returns the tie of a task whose slot claims no path that a node has reported. It is zero if the task is
// free.
func (m *Map) choosePath(r *Spec, t *state.Task) pathTie {
	last := m.lastDiskUser(t)
	if m.hasRunWithoutPaths(r, t, last) {
		return pathTie{}
	}
	if lost := m.lostKept(r, t); lost != (pathTie{}) {
		return lost
	}

	found := m.newestPath(r, t, m.inventory.CreatedFor(t.ServiceName, t.Slot))
	if found.node == nil && state.RunsOnce(m.services[t.ServiceID]) {
		found = m.newestPath(r, t, m.allowedDirectories(r, t))
	}
	if found.node != nil {
		return found
	}

	return cmp.Or(m.besideCreator(r), m.besideHook(t, last))
}

// hasRunWithoutPaths reports whether the last task of a slot had the same mounts, on a node that has no data there. The
// directories are then empty, only read, or on shared storage, so the task can do without those of other nodes.
func (m *Map) hasRunWithoutPaths(r *Spec, t, last *state.Task) bool {
	if last == nil || last.Hook {
		return false
	}

	n, earlier := m.nodes[last.NodeID], m.spec(last)
	_, hasPath := m.pathOn(n, r, t)
	return n != nil && earlier != nil && !hasPath && !r.addsBinds(earlier)
}

// newestPath returns the tie of a task to the newest of some holdings that it would use, and that has files.
func (m *Map) newestPath(r *Spec, t *state.Task, all []state.Holding) pathTie {
	all = slices.DeleteFunc(all, func(h state.Holding) bool {
		return h.Path == nil || h.Path.Unused || !m.usesPath(h.Node, r, t, *h.Path)
	})
	if len(all) == 0 {
		return pathTie{}
	}

	n := slices.MaxFunc(all, byCreation).Node
	p, _ := m.pathOn(n, r, t)
	return m.tieTo(n, t, p)
}

// allowedDirectories returns the directories at the sources of a task's bind mounts, on the nodes where it may run.
func (m *Map) allowedDirectories(r *Spec, t *state.Task) (all []state.Holding) {
	for _, bind := range r.binds {
		all = append(all, m.inventory.Named(m.volumeName(bind.Source, anyNode, t))...)
	}
	return slices.DeleteFunc(all, func(h state.Holding) bool { return !r.Allows(h.Node) })
}

// besideHook returns a loose tie to the node of a slot's last task, if that was a hook with the slot's kept volumes.
// The node may not have reported them yet.
func (m *Map) besideHook(t, last *state.Task) pathTie {
	if last == nil || !last.Hook || !last.GetsKept() || !state.KeepsUnnamed(m.services[t.ServiceID].Spec.Labels) {
		return pathTie{}
	}
	if n := m.nodes[last.NodeID]; n != nil {
		return pathTie{node: n, loose: true}
	}
	return pathTie{}
}

// addsBinds reports whether a revision mounts a directory that an earlier one did not.
func (r *Spec) addsBinds(earlier *Spec) bool {
	return slices.ContainsFunc(r.binds, func(m mount.Mount) bool {
		return !slices.ContainsFunc(earlier.binds, func(o mount.Mount) bool { return o.Source == m.Source })
	})
}

// besideCreator returns a loose tie to another service with one task that is about to create one of a revision's
// directories.
func (m *Map) besideCreator(r *Spec) pathTie {
	s := m.services[r.ServiceID]
	if len(r.binds) == 0 || !state.TiedByDirectories(s) || !state.RunsOnce(s) {
		return pathTie{}
	}

	for _, id := range sorted(m.services) {
		o := m.services[id]
		if id == s.ID || !state.RunsOnce(o) || !state.TiedByDirectories(o) {
			continue
		}
		for _, task := range m.tasks.Live(id) {
			if n := m.nodes[task.NodeID]; n != nil && m.spec(task) != nil && r.createsWith(m.spec(task)) {
				return pathTie{node: n, loose: true}
			}
		}
	}
	return pathTie{}
}

// createsWith reports whether two revisions mount a directory that nodes may create, and one of them writes to it.
func (r *Spec) createsWith(other *Spec) bool {
	creates := func(m mount.Mount) bool { return m.BindOptions != nil && m.BindOptions.CreateMountpoint }
	return slices.ContainsFunc(r.binds, func(m mount.Mount) bool {
		return slices.ContainsFunc(other.binds, func(o mount.Mount) bool {
			bothCreate := creates(m) && creates(o)
			oneWrites := !m.ReadOnly || !o.ReadOnly
			return m.Source == o.Source && bothCreate && oneWrites
		})
	})
}
