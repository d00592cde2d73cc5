package former

import (
	"slices"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Tasks also have data in directories of the machine, and in kept unnamed volumes (state.Node.Paths). Both tie a task
// to their node. Nodes report the directories that they have created for bind mounts, and those with a database or with
// a project's data. Other directories of the user tie nothing.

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
	mounts := func(bind mount.Mount) bool { return m.VolumeName(bind.Source, n, t) == p.Path }
	return state.TiedByDirectories(s) && slices.ContainsFunc(r.binds, mounts)
}

// tieOf infers where a task's paths are if they have no record; it is zero if the task is free.
func (m *Map) tieOf(r *Spec, t *state.Task) (own pathTie) {
	s := m.services[t.ServiceID]
	for _, last := range slices.Backward(m.tasks.DiskUsers(t)) {
		n, rev := m.nodes[last.NodeID], m.spec(last)
		if last.ID == t.ID || !state.TouchedDisk(last) {
			continue
		}
		if p, found := m.pathOn(n, r, t); found && (last.GetsKept() || p.Kind == state.PathDirectory) {
			return m.tieTo(n, t, p)
		}
		known := n != nil && rev != nil
		if known && !last.Hook && !r.addsBinds(rev) {
			return pathTie{} // any directory that it has used there was created by the user
		}
		break
	}
	if lost := m.lostKept(r, t); lost != (pathTie{}) {
		return lost
	}
	var shared pathTie
	for _, id := range sorted(m.nodesWithPaths) {
		switch p, found := m.pathOn(m.nodes[id], r, t); {
		case !found || p.Unused:
		case p.Service == t.ServiceName && p.Slot == t.Slot:
			if own.node == nil || p.Created > own.path.Created {
				own = m.tieTo(m.nodes[id], t, p)
			}
		case state.RunsOnce(s) && r.Allows(m.nodes[id]):
			if shared.node == nil || p.Created > shared.path.Created {
				shared = m.tieTo(m.nodes[id], t, p)
			}
		}
	}
	switch {
	case own.node != nil:
		return own
	case shared.node != nil:
		return shared
	}
	return m.tieWithoutData(r, t)
}

// addsBinds reports whether a revision mounts a directory that an earlier one did not.
func (r *Spec) addsBinds(earlier *Spec) bool {
	return slices.ContainsFunc(r.binds, func(m mount.Mount) bool {
		return !slices.ContainsFunc(earlier.binds, func(o mount.Mount) bool { return o.Source == m.Source })
	})
}

// tieWithoutData is tieOf for a task whose directories no node has: they were lost, or are about to be created.
func (m *Map) tieWithoutData(r *Spec, t *state.Task) pathTie {
	s := m.services[t.ServiceID]
	if len(r.binds) == 0 || !state.TiedByDirectories(s) {
		return pathTie{}
	}
	single := state.RunsOnce(s)
	anywhere := &state.Node{}
	for _, l := range m.cluster.LostVolumes {
		mounts := func(bind mount.Mount) bool { return m.VolumeName(bind.Source, anywhere, t) == l.Name }
		ofPlace := l.Service == t.ServiceName && (single || l.Slot == t.Slot)
		if ofPlace && !s.CreatedAt.After(l.Removed) && slices.ContainsFunc(r.binds, mounts) {
			return pathTie{path: state.DataPath{Kind: state.PathDirectory, Path: l.Name},
				hold: reason.Sprintf("waits for its directory %s, which was on the removed node %s",
					reason.Private(l.Name), l.Node)}
		}
	}
	if !single {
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
