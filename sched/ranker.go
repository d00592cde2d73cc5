package sched

import (
	"github.com/docker/docker/api/types/swarm"
)

// ranker orders the nodes for the tasks of a revision: the best first for placing, and the worst first for scaling
// down. It drafts nothing.
type ranker struct {
	b *board
}

// candidates returns the nodes that pass the filters, in order.
func (rk *ranker) candidates(j *filterRun, d direction) *spreadTree {
	g := newSpreadTree(j.r.spread, d)
	for _, n := range rk.b.nodes {
		if n.node == nil {
			continue
		}
		leaf := g.leaf(n.node, n.by[j.r.ServiceID])
		if j.fits(n) {
			leaf.nodes = append(leaf.nodes, j.r.rank(n, rk.b.now))
		}
	}
	g.build()
	return g
}

// discount makes the ranking ignore the tasks that a rebalance moves away, and those that the given tasks replace,
// until undo is called. New tasks are thus placed for the time after the old ones have ended, even if they start first.
// If the service limits its replicas per node, all running tasks still count.
func (rk *ranker) discount(r *revisionInfo, replacements ...queued) (undo func()) {
	b := rk.b
	by := map[*nodeInfo]int{}
	if r.maxReplicas == 0 {
		moving := b.service(r.ServiceID).moving
		for id := range moving {
			if t := b.tasks[id]; t != nil && live(t.Task) && t.NodeID != "" {
				by[b.node(t.NodeID)]++
			}
		}
		for _, q := range replacements {
			for _, t := range q.task.place.tasks {
				if t == q.task.Task || !live(t) || t.NodeID == "" {
					continue
				}
				if _, moves := moving[t.ID]; !moves {
					by[b.node(t.NodeID)]++
				}
			}
		}
	}
	add := func(sign int) {
		for n, tasks := range by {
			n.by[r.ServiceID] += sign * tasks
			if n.by[r.ServiceID] == 0 {
				delete(n.by, r.ServiceID)
			}
		}
	}
	add(-1)
	return func() { add(1) }
}

// discountOutgoing makes the ranking ignore the running tasks whose replacements are held at READY, until undo is
// called. Otherwise a replica's own old task would push it to another node.
func (rk *ranker) discountOutgoing(groups []*group) (undo func()) {
	var nodes []*nodeInfo
	for _, g := range groups {
		for _, q := range g.tasks {
			old := outgoing(q.task.place.tasks, q.task.Task)
			if old != nil && q.task.DesiredState == swarm.TaskStateReady {
				n := rk.b.node(old.NodeID)
				n.active--
				nodes = append(nodes, n)
			}
		}
	}
	return func() {
		for _, n := range nodes {
			n.active++
		}
	}
}

// inTheWay reports whether a task's node lacks the room for a task of the revision, and could run it without that task.
func (rk *ranker) inTheWay(r *revisionInfo, old *taskInfo) bool {
	n := rk.b.node(old.NodeID)
	if hasRoom(n, r) {
		return false
	}
	n.count(old, -1)
	defer n.count(old, 1)
	j := newFilterRun(r, rk.b.now)
	j.lenient = true
	return j.fits(n)
}

// hasRoom reports whether a node has the resources and host-mode ports for another task.
func hasRoom(n *nodeInfo, r *revisionInfo) bool {
	return n.node != nil && resourcesFit(n, r) && portsFree(n, r)
}

// group has the tasks of a revision: first those that were created for a node, then by slot.
type group struct {
	rev   *revisionInfo
	tasks []queued
}

// queued is a task with the values that it is most often sorted by.
type queued struct {
	slot int
	task *taskInfo
}
