package sched

import (
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/sched/volumeset"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// VolumePlanner returns the planner of volume sets for a view, with the scheduler's filters.
func VolumePlanner(v state.View, now time.Time) *volumeset.Planner {
	return &volumeset.Planner{View: v, Now: now.UTC().Round(0), NewID: state.NewID, Filters: setFilters{v, now}}
}

// setFilters applies the filters to one node at a time, on a board that has only this node.
type setFilters struct {
	view state.View
	now  time.Time
}

// Satisfies implements volumeset.Filters.
func (setFilters) Satisfies(n *state.Node, exprs []string) bool {
	return constraint.Parse(exprs).Match(n)
}

// Refusal implements volumeset.Filters.
func (f setFilters) Refusal(n *state.Node, services []*state.Service, room bool) reason.Message {
	b := newBoard(state.New().View(), f.now)
	b.set(f.withRestoredPaths(n))
	setAll(b, f.view.ClusterVolumes())
	node := b.nodes[n.ID]
	if room {
		for _, t := range f.view.TasksByNode(n.ID) {
			if r := f.view.Revision(t.ServiceID, t.SpecVersion); r != nil && !state.Terminal(t.Status.State) {
				b.set(r)
				b.set(t)
			}
		}
	}
	for _, s := range services {
		if s.Mode().PerNode() {
			continue // it runs wherever it can
		}
		b.set(s.Revision())
		j := newFilterRun(b.services[s.ID].revisions[s.SpecVersion], f.now)
		j.lenient = true
		j.r.followBinds(s, f.allNodes, f.view.VolumeSets)
		for _, i := range j.r.filters {
			if pipeline[i].asks != nil && !j.passes(i, node) {
				return reason.Sprintf("%s: %s", s.Spec.Name, pipeline[i].why(j, node))
			}
		}
		node.reserve(j.r, 1)
	}
	return reason.Message{}
}

// withRestoredPaths returns a node with the paths that were just restored on it, which it may not have reported yet.
func (f setFilters) withRestoredPaths(n *state.Node) *state.Node {
	for source, answer := range n.BindSources {
		bringsIt := func(s *state.VolumeSet) bool {
			member, _ := s.MemberAt(source)
			return member != "" && s.Holder == n.ID && s.IsJustRestored(f.now)
		}

		if answer != state.SourcePresent && slices.ContainsFunc(f.view.VolumeSets(), bringsIt) {
			n = n.Clone()
			n.BindSources[source] = state.SourcePresent
		}
	}
	return n
}

// allNodes yields the nodes of the swarm.
func (f setFilters) allNodes(yield func(*state.Node) bool) { slices.Values(f.view.Nodes())(yield) }
