package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/sched/internal/placement"
)

// nodeChoice is a node for a task, with those of the waiting sharers that also fit there.
type nodeChoice struct {
	node  *nodeInfo
	along []*taskInfo
}

// waitingSharers returns the tasks of sharers that also wait for a node, and have no data of their own, not even in a
// set or on a removed node.
func (b *board) waitingSharers(sharers []placement.Sharer) []*taskInfo {
	var out []*taskInfo
	for _, s := range sharers {
		for _, t := range b.liveTasks(s.Spec.ServiceID) {
			needsAnyNode := t.waits == forNode && t.NodeID == ""
			if needsAnyNode && t.rev != nil && b.data.CanGoAlong(t.rev.data, t.Task) {
				out = append(out, t)
			}
		}
	}
	return out
}

// fitBeside returns those of the waiting sharers that a node can run in addition to it.
func (b *board) fitBeside(n *nodeInfo, r *revisionInfo, waitingSharers []*taskInfo) []*taskInfo {
	if len(waitingSharers) == 0 {
		return nil
	}
	var fit []*taskInfo
	n.reserve(r, 1)
	for _, t := range waitingSharers {
		j := newFilterRun(t.rev, b.now)
		j.lenient = true
		if j.fits(n) {
			n.reserve(t.rev, 1)
			fit = append(fit, t)
		}
	}
	for _, t := range fit {
		n.reserve(t.rev, -1)
	}
	n.reserve(r, -1)
	return fit
}

// mostRoom returns the node that can run most of the waiting sharers, and among several the one that the scheduler
// would choose. It returns none if no node can run the task.
func (s *scheduler) mostRoom(j *filterRun, nodes []*nodeInfo, waitingSharers []*taskInfo) (best nodeChoice) {
	var first nodeRank
	for _, n := range nodes {
		if !j.fits(n) {
			continue
		}
		rank := j.r.rank(n, s.b.now)
		along := s.b.fitBeside(n, j.r, waitingSharers)
		winsTie := len(along) == len(best.along) && rank.before(&first)
		if best.node == nil || len(along) > len(best.along) || winsTie {
			best, first = nodeChoice{n, along}, rank
		}
	}
	return best
}

// bestPlace returns the best node with a task's data, or none if none of them can run it.
func (s *scheduler) bestPlace(j *filterRun, places []placement.Place, sharers []placement.Sharer) nodeChoice {
	nodes := make([]*nodeInfo, len(places))
	for i, at := range places {
		nodes[i] = s.b.nodes[at.Node.ID]
	}
	if len(places) <= 1 {
		return s.mostRoom(j, nodes, nil)
	}
	return s.mostRoom(j, nodes, s.b.waitingSharers(sharers))
}

// placeWithSharers is for a task whose shared data does not exist yet, or that has waited for it long enough. It
// chooses the node where a sharer runs, or otherwise one that can run most of the waiting sharers. If it chooses none,
// the task can run anywhere.
func (s *scheduler) placeWithSharers(r *revisionInfo, sharers []placement.Sharer) nodeChoice {
	j := newFilterRun(r, s.b.now)
	for _, o := range sharers {
		for _, t := range s.b.liveTasks(o.Spec.ServiceID) {
			if n := s.b.nodes[t.NodeID]; n != nil && j.fits(n) {
				return nodeChoice{node: n}
			}
		}
	}
	waitingSharers := s.b.waitingSharers(sharers)
	if coming := s.b.comingSharers(r); len(coming) > 0 {
		suitable := slices.DeleteFunc(slices.Clone(s.classes.nodes), func(n *nodeInfo) bool {
			return slices.ContainsFunc(coming, func(o placement.Sharer) bool { return !o.Spec.Allows(n.node) })
		})
		if at := s.mostRoom(j, suitable, waitingSharers); at.node != nil {
			return at
		}
	}
	if len(waitingSharers) > 0 || s.b.data.ChoosesForAll(r.data) {
		return s.mostRoom(j, s.classes.nodes, waitingSharers)
	}
	return nodeChoice{}
}

// comingSharers returns the services with constraints that a deploy in progress has yet to create, and that will share
// volumes with a revision. They may depend on its service, which cannot move for them once it has started.
func (b *board) comingSharers(r *revisionInfo) []placement.Sharer {
	s := b.services[r.ServiceID]
	d := b.deployInProgress(s)
	if d == nil || !b.data.Shares(r.data) {
		return nil
	}
	specs, coming := []swarm.ServiceSpec{s.service.Spec}, set{}
	for _, other := range d.Services {
		if other.Spec.Name == s.service.Spec.Name {
			continue
		}
		p := other.Spec.TaskTemplate.Placement
		if p != nil && len(p.Constraints) > 0 && b.sets.view.ServiceByName(other.Spec.Name) == nil {
			coming[other.Spec.Name] = struct{}{}
		}
		specs = append(specs, other.Spec)
	}
	if len(coming) == 0 {
		return nil
	}
	planned, revisions := boardOfSpecs(specs)
	for n := range b.allNodes { // they decide which services are kept apart
		planned.data.SetNode(n.ID, n)
	}
	return slices.DeleteFunc(planned.data.Sharers(revisions[0].data), func(o placement.Sharer) bool {
		_, isComing := coming[planned.services[o.Spec.ServiceID].service.Spec.Name]
		return !isComing
	})
}

// assignAll assigns a task to a node, together with the sharers that fit there.
func (s *scheduler) assignAll(at nodeChoice, t *taskInfo, r *revisionInfo) {
	s.assign(t, at.node, r)
	for _, o := range at.along {
		s.assign(o, at.node, o.rev)
	}
}

// regroup evicts the sharers from a node that cannot run a task, too, if another node can run all of them. That is
// possible as long as none has started: a stack's services are created one after another, and the first is placed
// before the others exist. It reports whether they were evicted. Then all are placed together in the next pass.
func (s *scheduler) regroup(t *taskInfo, r *revisionInfo, at placement.Place, sharers []placement.Sharer) bool {
	b := s.b
	var all, leave []*taskInfo
	for _, o := range sharers {
		for _, t := range b.liveTasks(o.Spec.ServiceID) {
			onOtherNode := t.NodeID != "" && t.NodeID != at.Node.ID
			if t.rev == nil || onOtherNode {
				return false
			}
			if b.mayHaveStarted(t) || !b.replaceable(t) {
				return false
			}
			all = append(all, t)
			if t.NodeID != "" {
				leave = append(leave, t)
			}
		}
	}
	j := newFilterRun(r, b.now)
	fitsAll := func(n *nodeInfo) bool { return j.fits(n) && len(b.fitBeside(n, r, all)) == len(all) }
	if len(leave) == 0 || !slices.ContainsFunc(s.classes.nodes, fitsAll) {
		return false
	}
	for _, o := range leave {
		b.evict(o.Task, "moved before it began", "its node has no room for "+t.ServiceName+", which shares its volumes")
	}
	return true
}

// mayHaveStarted reports whether a task or one of its predecessors may have used its volumes.
func (b *board) mayHaveStarted(t *taskInfo) bool {
	return slices.ContainsFunc(t.place.tasks, state.TouchedDisk) || b.data.HasOwnVolume(t.rev.data, t.Task) ||
		b.data.VolumeOn(b.nodeOfTask(t.Task), t.rev.data, t.Task) != nil
}

// replaceable reports whether another task would follow immediately if the leader ended this one.
func (b *board) replaceable(t *taskInfo) bool {
	ended := *t.Task
	ended.Evicted, ended.Status.State = true, swarm.TaskStateRejected
	return t.DesiredState != swarm.TaskStateReady && b.services[t.ServiceID].shouldRestart(&ended)
}

// regrouping reports whether a sharer has just been evicted by regroup.
func (b *board) regrouping(sharers []placement.Sharer) bool {
	return slices.ContainsFunc(sharers, func(o placement.Sharer) bool {
		for _, p := range b.services[o.Spec.ServiceID].places {
			if slices.ContainsFunc(p.tasks, func(t *state.Task) bool { return t.Evicted && live(t) }) {
				return true
			}
		}
		return false
	})
}
