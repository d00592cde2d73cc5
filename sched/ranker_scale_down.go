package sched

import (
	"cmp"
	"math"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// surplus chooses n of a service's places to remove. If replicas have files in unnamed volumes, those with the highest
// numbers go, as with Compose: the first one has the oldest data.
func (rk *ranker) surplus(s *serviceInfo, have map[state.Place][]*state.Task, n int) []state.Place {
	hasFiles := func(p state.DataPath) bool { return !p.Unused && p.KeptFor(&s.service.Spec) }
	for node := range rk.b.allNodes {
		if slices.ContainsFunc(node.Paths, hasFiles) {
			return sortedPlaces(have)[len(have)-n:]
		}
	}
	return rk.lastPlaced(s.revision(), have, n)
}

// lastPlaced chooses n of a service's places to remove: first those without a node, and then those that the scheduler
// would have filled last on the nodes of their tasks. That is the scheduler's order reversed: in the branch with the
// most tasks, on the node with the lowest rank, first tasks that do not run, and then the highest slot.
func (rk *ranker) lastPlaced(r *revisionInfo, have map[state.Place][]*state.Task, n int) []state.Place {
	b := rk.b
	var out []state.Place
	on := map[string][]state.Place{} // by node, ordered by slot, with those that do not run last
	order := sortedPlaces(have)
	slices.SortStableFunc(order, func(x, y state.Place) int { return cmp.Compare(idle(have[x]), idle(have[y])) })
	for _, p := range slices.Backward(order) {
		if b.nodes[nodeOf(have[p])] == nil && len(out) < n {
			out = append(out, p)
		}
	}
	for _, p := range order {
		if id := nodeOf(have[p]); b.nodes[id] != nil {
			on[id] = append(on[id], p)
		}
	}
	g := newSpreadTree(r.spread, removing)
	k := revisionKey{r.ServiceID, r.SpecVersion}
	for id, places := range on {
		i := b.nodes[id]
		node := i.node
		if node == nil {
			node = &state.Node{ID: id}
		}
		leaf := g.leaf(node, len(places))
		rank := i.rank(k, b.now)
		rank.volume = math.MaxInt64
		rank.same = len(places)
		// Between nodes with as many replicas, the age of their data decides, not their other tasks.
		v := b.data.VolumeOn(i.node, r.data, have[places[0]][0])
		if v != nil && b.data.FollowsVolumes(r.data) {
			rank.volume, rank.failures = v.Created.Unix(), 0
		}
		leaf.nodes = append(leaf.nodes, rank)
	}
	g.build()
	for len(out) < n && !g.empty() {
		rank := *g.best()
		places := on[rank.id]
		last := len(places) - 1
		out = append(out, places[last])
		on[rank.id] = places[:last]
		rank.same, rank.active = last, rank.active-1
		g.updateBest(last > 0, rank)
	}
	return out
}

// nodeOf returns the node of a place: that of the newest running task, or otherwise of the newest task with a node.
func nodeOf(tasks []*state.Task) string {
	id := ""
	for _, t := range slices.Backward(tasks) {
		if t.NodeID != "" && t.Status.State == swarm.TaskStateRunning {
			return t.NodeID
		}
		id = cmp.Or(id, t.NodeID)
	}
	return id
}

// idle returns 0 for a place with a running task, and otherwise 1.
func idle(tasks []*state.Task) int {
	if slices.ContainsFunc(tasks, func(t *state.Task) bool { return t.Status.State == swarm.TaskStateRunning }) {
		return 0
	}
	return 1
}
