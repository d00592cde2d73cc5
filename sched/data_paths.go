package sched

import (
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Tasks also have data in directories that the swarm has created for their bind mounts, and in kept unnamed volumes
// (state.Node.Paths). Both tie a task to their node. Directories that users have created are not reported.

// tie is the node with a task's data, or why the task has to wait for it.
type tie struct {
	node *nodeInfo
	path state.DataPath
	// loose is set while nothing is known to be written there. The task then goes there only if it can at once.
	loose bool
	hold  string
}

// keepPaths updates the set of nodes with paths after a change of a node.
func (b *board) keepPaths(id string, n *state.Node) {
	if delete(b.nodesWithPaths, id); n != nil && len(n.Paths) > 0 {
		b.nodesWithPaths[id] = struct{}{}
	}
}

// pathOn returns the path on a node that matters most to a task: a directory, then a kept volume with files.
func (b *board) pathOn(n *nodeInfo, r *revisionInfo, t *state.Task) (best state.DataPath, found bool) {
	s := b.service(t.ServiceID).service
	if n == nil || n.node == nil || s == nil {
		return best, false
	}
	for _, p := range n.node.Paths {
		switch {
		case p.Kind == state.PathDirectory && state.TiedByDirectories(s) &&
			slices.ContainsFunc(r.binds, func(m mount.Mount) bool { return b.volumeName(m.Source, n, t) == p.Path }):
			return p, true
		case p.KeptFor(&s.Spec) && p.Slot == t.Slot && !t.Hook && (!found || best.Unused):
			best, found = p, true
		}
	}
	return best, found
}

// tieOf returns where a task's data is; it is zero if the task is free.
func (b *board) tieOf(r *revisionInfo, t *state.Task) (own tie) {
	s := b.service(t.ServiceID)
	for _, last := range slices.Backward(s.diskUsers(t)) {
		n, rev := b.nodes[last.NodeID], s.revisions[last.SpecVersion]
		if last.ID == t.ID || !state.TouchedDisk(last) {
			continue
		}
		if p, found := b.pathOn(n, r, t); found && (!last.Hook || p.Kind == state.PathDirectory) {
			return tie{node: n, path: p, loose: p.Unused}
		}
		if n != nil && n.node != nil && rev != nil && !last.Hook && !r.addsBinds(rev) {
			return tie{} // what it has used there is the user's
		}
		break
	}
	var shared tie
	for _, id := range sorted(b.nodesWithPaths) {
		switch p, found := b.pathOn(b.nodes[id], r, t); {
		case !found || p.Unused:
		case p.Service == t.ServiceName && p.Slot == t.Slot:
			if own.node == nil || p.Created > own.path.Created {
				own = tie{node: b.nodes[id], path: p}
			}
		case state.RunsOnce(s.service) && r.constraints.match(b.nodes[id].node) &&
			(shared.node == nil || p.Created > shared.path.Created):
			shared = tie{node: b.nodes[id], path: p}
		}
	}
	switch {
	case own.node != nil:
		return own
	case shared.node != nil:
		return shared
	}
	return b.tieWithoutData(r, t)
}

// addsBinds reports whether a revision mounts a directory that an earlier one did not.
func (i *revisionInfo) addsBinds(earlier *revisionInfo) bool {
	return slices.ContainsFunc(i.binds, func(m mount.Mount) bool {
		return !slices.ContainsFunc(earlier.binds, func(o mount.Mount) bool { return o.Source == m.Source })
	})
}

// tieWithoutData is tieOf for a task whose directories no node has: they were lost, or are about to be created.
func (b *board) tieWithoutData(r *revisionInfo, t *state.Task) tie {
	s := b.service(t.ServiceID).service
	if len(r.binds) == 0 || !state.TiedByDirectories(s) {
		return tie{}
	}
	single, anywhere := state.RunsOnce(s), &nodeInfo{node: &state.Node{}}
	for _, l := range b.cluster.LostVolumes {
		mounts := func(m mount.Mount) bool { return b.volumeName(m.Source, anywhere, t) == l.Name }
		if l.Service == t.ServiceName && (single || l.Slot == t.Slot) && !s.CreatedAt.After(l.Removed) &&
			slices.ContainsFunc(r.binds, mounts) {
			return tie{path: state.DataPath{Kind: state.PathDirectory, Path: l.Name},
				hold: fmt.Sprintf("waits for its directory %s, which was on the removed node %s", l.Name, l.Node)}
		}
	}
	if !single {
		return tie{}
	}
	for _, id := range sorted(b.services) {
		o := b.services[id].service
		if id == s.ID || o == nil || !state.RunsOnce(o) || !state.TiedByDirectories(o) {
			continue
		}
		for _, task := range b.liveTasks(id) {
			if n := b.nodes[task.NodeID]; n != nil && n.node != nil && task.rev != nil && r.createsWith(task.rev) {
				return tie{node: n, loose: true}
			}
		}
	}
	return tie{}
}

// createsWith reports whether two revisions mount a directory that nodes may create, and one of them writes to it.
func (i *revisionInfo) createsWith(other *revisionInfo) bool {
	creates := func(m mount.Mount) bool { return m.BindOptions != nil && m.BindOptions.CreateMountpoint }
	return slices.ContainsFunc(i.binds, func(m mount.Mount) bool {
		return slices.ContainsFunc(other.binds, func(o mount.Mount) bool {
			return m.Source == o.Source && creates(m) && creates(o) && !(m.ReadOnly && o.ReadOnly)
		})
	})
}

// pathWait returns how long a task waits for the node with a path, or false if it waits without limit.
func pathWait(s *state.Service, p state.DataPath) (time.Duration, bool) {
	if wait, limited := state.VolumeWait(s); limited || p.Kind == state.PathDirectory {
		return wait, limited
	}
	return state.UnnamedWait, true
}

// placeByPaths assigns tasks to the nodes that have their directories or kept volumes, or lets them wait. It returns
// the others. Named volumes come first, but a task is not separated from a directory for them.
func (s *scheduler) placeByPaths(r *revisionInfo, tasks []queued) (others []queued) {
	b, service := s.b, s.b.service(r.ServiceID).service
	if service == nil || b.cluster == nil || b.cluster.Level < state.PathsLevel ||
		len(r.binds) == 0 && (len(b.nodesWithPaths) == 0 || !state.KeepsUnnamed(service.Spec.Labels)) {
		return tasks
	}
	if wait, limited := state.VolumeWait(service); limited && wait == 0 {
		return tasks
	}
	for _, q := range tasks {
		if q.task.waits != forNode {
			continue // it was placed with a task that shares its volumes
		}
		at := b.besideVolumes(r, q.task, b.tieOf(r, q.task.Task))
		j := newExplainingRun(r, b.now)
		j.lenient = !at.loose // there is no better node to wait for
		if at.hold == "" && at.node != nil && j.fits(at.node) {
			s.assign(q.task, at.node, r)
			continue
		}
		wait, limited := pathWait(service, at.path)
		end := b.past(q.task.CreatedAt).Add(wait)
		if at.loose || at.node == nil && at.hold == "" || limited && !end.After(b.now) {
			others = append(others, q)
			continue
		}
		if at.hold == "" {
			at.hold = j.whyVolumeNodesRefuse([]volumeNode{{at.node, at.path.Path, ""}})
		}
		if limited {
			b.waitingForVolume.Lower(q.task.ID, end)
			s.refuse(q.task.Task, fmt.Sprintf("%s; after %s it starts elsewhere without these files", at.hold, wait))
		} else {
			s.refuse(q.task.Task, fmt.Sprintf("%s; to start it elsewhere without these files, or with a copy that you "+
				"have put there, set the service label %s=true", at.hold, state.LabelSharedBinds))
		}
	}
	return others
}

// besideVolumes returns what is left of a tie if the task also has named volumes.
func (b *board) besideVolumes(r *revisionInfo, t *taskInfo, at tie) tie {
	if at.node == nil || !b.followsVolumes(r) {
		return at
	}
	sharers := b.sharers(r)
	switch nodes, hold := b.dataNodes(r, t, sharers); {
	case hold == "" && (onNode(nodes, at.node) || len(nodes) == 0 && (!at.loose || len(sharers) == 0)):
		return at
	case hold != "" || at.loose || at.path.Kind != state.PathDirectory:
		return tie{}
	default:
		at.hold = fmt.Sprintf("waits because its directory %s is on %s, and its volume %s on %s: bring the volume "+
			"with `meshswarm volume move %[3]s --to %[2]s`", at.path.Path, nodeName(at.node), nodes[0].volume,
			nodeName(nodes[0].nodeInfo))
		return at
	}
}

// hasPathOn reports whether a task has a directory or kept volume on the node where it runs.
func (b *board) hasPathOn(n *nodeInfo, t *taskInfo) bool {
	if wait, limited := state.VolumeWait(b.service(t.ServiceID).service); t.rev == nil || limited && wait == 0 {
		return false
	}
	_, found := b.pathOn(n, t.rev, t.Task)
	return found
}
