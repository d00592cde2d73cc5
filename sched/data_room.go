package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/locality"
	"github.com/meshswarm/meshswarm/state"
)

// dataRoom finds the nodes with room for tasks that share volumes, and therefore have to run together. A task's sharers
// are the other services that share its volumes. It drafts nothing.
type dataRoom struct {
	b      *board
	stacks *stackOrder
}

// nodeChoice is a node for a task, with those of the waiting sharers that also fit there.
type nodeChoice struct {
	node  *nodeInfo
	along []*taskInfo
}

// waitingSharers returns the tasks of sharers that also wait for a node, and have no data of their own, not even in a
// set or on a removed node.
func (dr *dataRoom) waitingSharers(sharers []locality.Sharer) []*taskInfo {
	var out []*taskInfo
	for _, s := range sharers {
		for _, t := range dr.b.liveTasks(s.Spec.ServiceID) {
			needsAnyNode := t.waits == forNode && t.NodeID == ""
			if needsAnyNode && t.rev != nil && dr.b.data.CanGoAlong(t.rev.data, t.Task) {
				out = append(out, t)
			}
		}
	}
	return out
}

// fitBeside returns those of the waiting sharers that a node can run in addition to a task of r.
func (dr *dataRoom) fitBeside(n *nodeInfo, r *revisionInfo, waitingSharers []*taskInfo) []*taskInfo {
	if len(waitingSharers) == 0 {
		return nil
	}
	var fit []*taskInfo
	n.reserve(r, 1)
	for _, t := range waitingSharers {
		j := newFilterRun(t.rev, dr.b.now)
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
func (dr *dataRoom) mostRoom(j *filterRun, nodes []*nodeInfo, waitingSharers []*taskInfo) (best nodeChoice) {
	var first nodeRank
	for _, n := range nodes {
		if !j.fits(n) {
			continue
		}
		rank := j.r.rank(n, dr.b.now)
		along := dr.fitBeside(n, j.r, waitingSharers)
		winsTie := len(along) == len(best.along) && rank.before(&first)
		if best.node == nil || len(along) > len(best.along) || winsTie {
			best, first = nodeChoice{n, along}, rank
		}
	}
	return best
}

// bestLocation returns the best node with a task's data, or none if none of them can run it.
func (dr *dataRoom) bestLocation(j *filterRun, locations []locality.Location, sharers []locality.Sharer) nodeChoice {
	nodes := make([]*nodeInfo, len(locations))
	for i, at := range locations {
		nodes[i] = dr.b.nodes[at.Node.ID]
	}
	if len(locations) <= 1 {
		return dr.mostRoom(j, nodes, nil)
	}
	return dr.mostRoom(j, nodes, dr.waitingSharers(sharers))
}

// comingSharers returns the services with constraints that a deploy in progress has yet to create, and that will share
// volumes with a revision. Their constraints have to count now, because the revision's task cannot move once it has
// started.
func (dr *dataRoom) comingSharers(r *revisionInfo) []locality.Sharer {
	b := dr.b
	s := b.services[r.ServiceID]
	d := dr.stacks.deployInProgress(s)
	if d == nil || !b.data.Shares(r.data) {
		return nil
	}
	specs, coming := []swarm.ServiceSpec{s.service.Spec}, set{}
	for _, other := range d.Services {
		if other.Spec.Name == s.service.Spec.Name {
			continue
		}
		p := other.Spec.TaskTemplate.Placement
		if p != nil && len(p.Constraints) > 0 && b.view.ServiceByName(other.Spec.Name) == nil {
			coming[other.Spec.Name] = struct{}{}
		}
		specs = append(specs, other.Spec)
	}
	if len(coming) == 0 {
		return nil
	}
	planned, revisions := boardOfSpecs(specs)
	for n := range b.allNodes { // they decide which services are kept apart
		planned.set(n)
	}
	return slices.DeleteFunc(planned.data.Sharers(revisions[0].data), func(o locality.Sharer) bool {
		_, isComing := coming[planned.services[o.Spec.ServiceID].service.Spec.Name]
		return !isComing
	})
}

// mayHaveStarted reports whether a task or one of its predecessors may have used its volumes.
func (dr *dataRoom) mayHaveStarted(t *taskInfo) bool {
	return slices.ContainsFunc(t.place.tasks, state.TouchedDisk) || dr.b.data.HasOwnVolume(t.rev.data, t.Task) ||
		dr.b.data.VolumeOn(dr.b.nodeOfTask(t.Task), t.rev.data, t.Task) != nil
}

// replaceable reports whether another task would follow immediately if the leader ended this one.
func (dr *dataRoom) replaceable(t *taskInfo) bool {
	ended := *t.Task
	ended.Evicted, ended.Status.State = true, swarm.TaskStateRejected
	return t.DesiredState != swarm.TaskStateReady && dr.b.services[t.ServiceID].shouldRestart(&ended)
}

// regrouping reports whether a sharer has just been evicted by regroup.
func (dr *dataRoom) regrouping(sharers []locality.Sharer) bool {
	return slices.ContainsFunc(sharers, func(o locality.Sharer) bool {
		for _, p := range dr.b.services[o.Spec.ServiceID].places {
			if slices.ContainsFunc(p.tasks, func(t *state.Task) bool { return t.Evicted && live(t) }) {
				return true
			}
		}
		return false
	})
}
