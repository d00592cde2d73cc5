package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// assessor determines the state of the places of a service: which are vacant, which are stale, and which nodes need a
// task. It keeps the counts in serviceInfo up to date, and drafts nothing.
type assessor struct {
	b     *board
	order *startOrder
}

// assess updates the state of the places that have changed.
func (as *assessor) assess(s *serviceInfo) {
	for p := range s.touched {
		if p == state.HookPlace {
			continue
		}
		mark(&s.recent, p)
		i := s.places[p]
		if i == nil {
			delete(s.stale, p)
			continue
		}
		tasks := s.currentTasks(p)
		s.counts[i.occupancy]--
		switch {
		case len(tasks) == 0:
			i.occupancy = vacant
			s.lowest = min(s.lowest, p.Slot)
		case live(tasks[0]):
			i.occupancy = occupied
		case done(tasks[0]):
			i.occupancy = finished
		default:
			i.occupancy = spent
		}
		s.counts[i.occupancy]++
		if as.isStale(s, p, tasks) {
			mark(&s.stale, p)
		} else {
			delete(s.stale, p)
		}
	}
	clear(s.touched)
}

// isStale reports whether an update has to change a place with these current tasks.
func (as *assessor) isStale(s *serviceInfo, p state.Place, tasks []*state.Task) bool {
	mode := s.service.Mode()
	switch {
	case mode.Job(), len(tasks) == 0:
		return false
	case len(tasks) > 1:
		return !as.inHandOver(s, tasks)
	case as.specCheck(s).upToDate(tasks[0]):
		return false
	}
	return mode != state.ModeGlobal || as.coverage(s, p.NodeID) == wanted
}

// assessAll is assess for a new board, on which no place has been counted yet.
func (as *assessor) assessAll(s *serviceInfo) {
	for p := range s.places {
		s.touch(p)
	}
	as.assess(s)
}

// placesToCheck returns the places of a service to be checked, in order: those that have changed, or all if the service
// has.
func (as *assessor) placesToCheck(s *serviceInfo) []state.Place {
	if s.all {
		s.all = false
		skip := as.skipsUnchanged(s)
		for p, i := range s.places {
			if skip && as.unchanged(s, i) {
				s.counts[i.occupancy]--
				i.occupancy = occupied
				s.counts[occupied]++
				delete(s.stale, p)
				continue
			}
			s.touch(p)
		}
		if s.service != nil && s.service.Mode().PerNode() {
			for id, n := range as.b.nodes {
				if n.node != nil {
					s.touch(state.Place{NodeID: id})
				}
			}
		}
	}
	return sortedPlaces(s.touched)
}

// skipsUnchanged reports whether places without changes need not be checked when all places of the service are. That is
// so if they depend only on their own tasks.
func (as *assessor) skipsUnchanged(s *serviceInfo) bool {
	if s.removed() || s.service.Mode() != state.ModeReplicated || s.revision() == nil {
		return false
	}
	return !s.updating && s.service.Rebalance == nil && !rollingOut(s.service)
}

// unchanged reports whether a place of a replicated service has exactly one task, which can stay as it is. At the start
// of a term, that applies to most places, so this check has to be cheap.
func (as *assessor) unchanged(s *serviceInfo, i *placeInfo) bool {
	if len(i.tasks) != 1 {
		return false
	}
	t := i.tasks[0]
	if t.DesiredState != swarm.TaskStateRunning || t.Unreachable || state.Terminal(t.Status.State) {
		return false
	}
	if t.NodeID != "" && (as.b.lost(t) || as.b.onDrained(t) || as.b.stopsLast(t)) {
		return false
	}
	return as.specCheck(s).upToDate(t)
}

// inHandOver reports whether a place has two tasks because the older one is being handed over, which is not an update.
func (as *assessor) inHandOver(s *serviceInfo, tasks []*state.Task) bool {
	return len(tasks) == 2 && as.order.replacedFirst(s, tasks[0]) && as.specCheck(s).upToDate(tasks[1])
}

// replaces reports whether n makes a replacement of t unnecessary, because n is newer, or runs beside t with the
// current spec.
func (as *assessor) replaces(s *serviceInfo, n, t *state.Task) bool {
	if !live(n) {
		return false
	}
	if byAge(n, t) > 0 {
		return true
	}
	if n.ID == t.ID || n.Status.State != swarm.TaskStateRunning {
		return false
	}
	return !as.b.lost(n) && !as.b.onDrained(n) && as.specCheck(s).upToDate(n)
}

// coverage returns what a global service or job needs on a node.
func (as *assessor) coverage(s *serviceInfo, node string) coverage {
	n := as.b.nodes[node]
	switch {
	case n == nil, n.node == nil, down(n.node):
		return unwanted
	case !s.revision().placeable(n.node):
		return unwanted
	case n.node.Spec.Availability == swarm.NodeAvailabilityDrain:
		if d := as.b.drainOf(n); d != nil && d.keepsPinned && !s.service.Mode().Job() {
			return kept
		}
		return unwanted
	case disconnected(n.node):
		return kept // nothing else can run there either
	case n.node.Leaving:
		return unwanted
	case coverageBySources(s, n.node) != wanted:
		return coverageBySources(s, n.node)
	case n.node.Spec.Availability == swarm.NodeAvailabilityPause, s.service.Idle():
		return kept
	case s.service.Mode() == state.ModeGlobalJob && n.node.Status.State != swarm.NodeStateReady:
		return kept
	}
	return wanted
}

// specCheck returns the check for the service's current spec.
func (as *assessor) specCheck(s *serviceInfo) specCheck {
	if s.differences == nil {
		s.differences = map[uint64]difference{s.service.SpecVersion: same}
	}
	return specCheck{b: as.b, s: s, memo: s.differences}
}

// coverage is what a global service or job needs on a node.
type coverage int

const (
	unwanted coverage = iota // no task
	kept                     // the task that it has, but no new one
	wanted                   // a task
)

// coverageBySources is the part of assessor.coverage that depends on the sources of bind mounts. A node without the
// paths needs no task, but keeps one that has mounted them already. If no node has a path, all keep a pending task that
// says so.
func coverageBySources(s *serviceInfo, n *state.Node) coverage {
	lacked := s.revision().sourcesElsewhere(n)
	if len(lacked) == 0 {
		return wanted
	}
	for _, t := range s.tasksIn(state.Place{NodeID: n.ID}) {
		r := s.revisions[t.SpecVersion]
		if r != nil && serves(t) && r.needsAll(lacked) {
			return kept
		}
	}
	return unwanted
}

// specCheck reports whether tasks of a service follow its spec, as long as the spec does not change. It caches the
// result by revision, because tasks share few revisions.
type specCheck struct {
	b    *board
	s    *serviceInfo
	memo map[uint64]difference
}

// upToDate reports whether a task can stay as it is. If only the placement has changed, it can stay if its node
// satisfies the new one. A task that a rebalance moves cannot stay.
func (c specCheck) upToDate(t *state.Task) bool {
	if c.s.service.PreStart != nil {
		return true // nothing is replaced before the hooks have succeeded
	}
	if _, moves := c.s.moving[t.ID]; moves {
		return false
	}
	d, ok := c.memo[t.SpecVersion]
	if !ok {
		d = compare(c.s.revisions[t.SpecVersion], c.s.revision())
		c.memo[t.SpecVersion] = d
	}
	if d != placementOnly {
		return d == same
	}
	n := c.b.nodes[t.NodeID]
	return n != nil && n.node != nil && c.s.revision().placeable(n.node)
}
