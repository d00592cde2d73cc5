package sched

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Nodes that fall silent together are more often overloaded or cut off than dead, and starting all their tasks at once
// would overload the other nodes, too. So they take turns: within turnPeriod, the tasks of at most one in turnShare
// nodes are replaced, rounded up. The turns follow from the times in the store, so a new leader continues them.
const (
	turnPeriod = 10 * time.Second
	turnShare  = 5
)

// awaitTurns holds back the replacements for nodes whose turn has not come, and returns the other tasks. Tasks that
// follow their data have been placed before, so a volume's failover never waits.
func (s *scheduler) awaitTurns(r *revisionInfo, tasks []queued) []queued {
	if len(s.turns) == 0 || len(r.mounts) > 0 {
		return tasks
	}
	return slices.DeleteFunc(tasks, func(q queued) bool {
		for _, old := range q.task.place.tasks {
			turn, waits := s.turns[old.NodeID]
			if waits && old.Slot > 0 && s.b.silent(old) {
				s.waits.Lower(q.task.ID, turn)
				s.refuse(q.task.Task, reason.Sprintf("waits its turn: several nodes went down together, so their "+
					"tasks are replaced gradually; drain %s to skip the wait", nodeName(s.b.nodes[old.NodeID])))
				return true
			}
		}
		return false
	})
}

// comingTurns returns when the tasks of nodes that are down may be replaced, for the nodes that still have to wait.
func (s *scheduler) comingTurns() map[string]time.Time {
	b := s.b
	var lost []*nodeInfo
	for _, n := range b.nodes {
		if n.needsTurn() {
			lost = append(lost, n)
		}
	}
	atOnce := (len(b.nodes) + turnShare - 1) / turnShare
	slices.SortFunc(lost, func(x, y *nodeInfo) int {
		return cmp.Or(b.past(x.node.Down).Compare(b.past(y.node.Down)), cmp.Compare(x.id, y.id))
	})
	turns := make([]time.Time, len(lost))
	coming := map[string]time.Time{}
	for i, n := range lost {
		turns[i] = b.past(n.node.Down)
		if i < atOnce {
			continue
		}
		turns[i] = later(turns[i], turns[i-atOnce].Add(turnPeriod))
		if turns[i].After(b.now) {
			coming[n.id] = turns[i]
		}
	}
	return coming
}

// needsTurn reports whether a node has fallen silent with replicas, and nobody has told them to leave it.
func (n *nodeInfo) needsTurn() bool {
	if n.node == nil || !down(n.node) || drained(n.node) {
		return false
	}
	for _, t := range n.tasks {
		if t.Slot > 0 && usesNode(t.Task) {
			return true
		}
	}
	return false
}
