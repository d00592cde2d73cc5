package sched

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// serviceInfo is a service with its tasks. The service is nil if it was deleted and something of it is left.
type serviceInfo struct {
	id        string
	service   *state.Service
	revisions map[uint64]*revisionInfo
	versions  map[uint64]int // the number of tasks by revision
	places    map[state.Place]*placeInfo
	tasks     int
	blocked   reason.Message // why the endpoint has no allocation

	// The state of the places (see assess), so that the time for reconciling a service is proportional to what has
	// changed.
	touched   map[state.Place]struct{} // places that have changed since their last check
	recent    map[state.Place]struct{} // places that were checked during this reconciliation
	all       bool                     // every place has to be checked
	counts    [occupancies]int         // the number of places by occupancy
	stale     map[state.Place]struct{} // places that an update has to change
	specCheck *specCheck               // valid until the service changes
	moving    set                      // tasks that a rebalance replaces
	lowest    int                      // there is no free slot below (jobs)

	rollout   *rollout  // the update in progress
	imbalance imbalance // the state of automatic rebalancing
}

// placeInfo has a service's tasks in a place, which is a numbered slot or a node.
type placeInfo struct {
	tasks     []*state.Task // oldest first; never changed in place
	occupancy occupancy     // as it was counted
	told      string        // the task whose status reports the delay
}

// occupancy is what represents a place.
type occupancy int

const (
	vacant   occupancy = iota // nothing
	occupied                  // a task that runs or should run
	finished                  // a job's task that completed
	spent                     // the last task, which has ended and is not replaced
	occupancies
)

// tasksIn returns the tasks of a place, oldest first.
func (s *serviceInfo) tasksIn(p state.Place) []*state.Task {
	if i := s.places[p]; i != nil {
		return i.tasks
	}
	return nil
}

// occupancy returns the last computed occupancy of a place.
func (s *serviceInfo) occupancy(p state.Place) occupancy {
	if i := s.places[p]; i != nil {
		return i.occupancy
	}
	return vacant
}

// currentTasks returns the tasks that represent a place: those that should run, or the last one if it is not replaced.
func (s *serviceInfo) currentTasks(p state.Place) []*state.Task {
	if p == state.HookPlace {
		return nil
	}
	tasks := s.tasksIn(p)
	var out []*state.Task
	for _, t := range tasks {
		if live(t) {
			out = append(out, t)
		}
	}
	for len(out) == 0 && len(tasks) > 0 && tasks[len(tasks)-1].DesiredState == swarm.TaskStateRemove {
		tasks = tasks[:len(tasks)-1] // such as the replacement of a task that was adopted
	}
	if len(out) == 0 && len(tasks) > 0 && s.lasting(tasks[len(tasks)-1]) {
		return tasks[len(tasks)-1:]
	}
	return out
}

// lasting reports whether a place's last task represents it although it has ended.
func (s *serviceInfo) lasting(t *state.Task) bool {
	if t.Iteration != s.iteration() {
		return false
	}
	if done(t) {
		return true
	}
	hasEnded := t.DesiredState == swarm.TaskStateShutdown || t.Unreachable
	return hasEnded && (t.Stopped || !s.shouldRestart(t))
}

// removed reports whether the service is deleted, or is about to be.
func (s *serviceInfo) removed() bool { return s.service == nil || s.service.PendingDelete }

// goal returns the desired state of the service's tasks when nothing delays them.
func (s *serviceInfo) goal() swarm.TaskState {
	if s.service.Mode().Job() {
		return swarm.TaskStateComplete
	}
	return swarm.TaskStateRunning
}

// iteration returns the job's current iteration, and 0 for a service that is not a job.
func (s *serviceInfo) iteration() uint64 {
	if s.service == nil || s.service.JobStatus == nil || !s.service.Mode().Job() {
		return 0
	}
	return s.service.JobStatus.JobIteration.Index
}

// assess updates the state of the places that have changed.
func (b *board) assess(s *serviceInfo) {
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
		if b.isStale(s, p, tasks) {
			mark(&s.stale, p)
		} else {
			delete(s.stale, p)
		}
	}
	clear(s.touched)
}

// isStale reports whether an update has to change a place with these current tasks.
func (b *board) isStale(s *serviceInfo, p state.Place, tasks []*state.Task) bool {
	mode := s.service.Mode()
	switch {
	case mode.Job(), len(tasks) == 0:
		return false
	case len(tasks) > 1:
		return !b.inHandOver(s, tasks)
	case b.specCheck(s).upToDate(tasks[0]):
		return false
	}
	return mode != state.ModeGlobal || b.coverage(s, p.NodeID) == wanted
}

// touch marks a place to be checked.
func (s *serviceInfo) touch(p state.Place) { mark(&s.touched, p) }

// mark adds to a set of places, which most services never need.
func mark(set *map[state.Place]struct{}, p state.Place) {
	if *set == nil {
		*set = map[state.Place]struct{}{}
	}
	(*set)[p] = struct{}{}
}

// touch marks a service to be reconciled, except for changes of the current pass, whose parts complete their work
// anyway.
func (b *board) touch(service string) {
	if !b.draft.open {
		b.dirty[service] = struct{}{}
	}
}

// touchPlace marks a place of a service to be checked. After changes of the current pass, it is only counted again.
func (b *board) touchPlace(service string, p state.Place) {
	b.service(service).touch(p)
	b.touch(service)
}

// wakeAt makes sure that a service is reconciled at that time or earlier.
func (b *board) wakeAt(service string, at time.Time) { b.wake.Lower(placeKey{service: service}, at) }

// wakePlace makes sure that a place of a service is checked at that time or earlier.
func (b *board) wakePlace(service string, p state.Place, at time.Time) {
	b.wake.Lower(placeKey{service, p}, at)
}

// awake marks the services and places that are due.
func (b *board) awake() {
	b.capacity = b.capacity || len(b.waitingForVolume.Take(b.now)) > 0
	for _, k := range b.wake.Take(b.now) {
		s := b.services[k.service]
		if s == nil {
			continue
		}
		b.dirty[k.service] = struct{}{}
		if k.place != (state.Place{}) {
			s.touch(k.place)
		}
	}
}

func (b *board) nextWake() (time.Time, bool) {
	_, first, ok := b.wake.Min()
	for _, at := range []time.Time{b.cooldownEnd, b.sets.plan.Wake} {
		if !at.IsZero() && (!ok || at.Before(first)) {
			first, ok = at, true
		}
	}
	if _, at, waits := b.waitingForVolume.Min(); waits && (!ok || at.Before(first)) {
		first, ok = at, true
	}
	for _, m := range []map[string]time.Time{b.orphanAt, b.held} {
		for _, at := range m {
			if !ok || at.Before(first) {
				first, ok = at, true
			}
		}
	}
	return first, ok
}

// service returns the entry of a service, and creates it if necessary.
func (b *board) service(id string) *serviceInfo {
	s := b.services[id]
	if s == nil {
		s = &serviceInfo{
			id: id, revisions: map[uint64]*revisionInfo{}, versions: map[uint64]int{},
			places: map[state.Place]*placeInfo{},
		}
		b.services[id] = s
	}
	return s
}

// forget deletes the entry of a service of which nothing is left.
func (b *board) forget(s *serviceInfo) {
	if s.service == nil && s.tasks == 0 && len(s.revisions) == 0 {
		delete(b.services, s.id)
		delete(b.ending, s.id)
		delete(b.blocked, s.id)
	}
}

func (b *board) setService(id string, s *state.Service) {
	i := b.service(id)
	old := i.service
	if old != nil {
		for _, v := range old.Endpoint.VirtualIPs {
			b.releaseAddr(v.NetworkID, addrOf(v.Addr), id)
			stays := s != nil && slices.Contains(s.Endpoint.VirtualIPs, v)
			if n := b.networks[v.NetworkID]; n != nil && !stays {
				n.cool(addrOf(v.Addr), b.now.Add(cooldownTime))
			}
		}
		for _, p := range old.Endpoint.Ports {
			if k, ok := ingressPort(p); ok && b.ports[k] == id {
				delete(b.ports, k)
			}
		}
		b.freed = true
	}
	i.service = s
	if b.data.SetService(id, s) {
		b.capacity = true
	}
	for _, r := range i.revisions {
		b.capacity = r.followBinds(s, b.allNodes) || b.capacity
	}
	if old == nil || s == nil || !sameRequirements(old, s) {
		i.recheckAll(s)
	}
	b.touch(id)
	delete(b.global, id)
	delete(b.autoRebalanced, id)
	if s == nil {
		b.forget(i)
		return
	}
	for _, v := range s.Endpoint.VirtualIPs {
		b.occupy(v.NetworkID, addrOf(v.Addr), id, s.CreatedAt)
	}
	if s.PendingDelete {
		return // its ports are free immediately
	}
	if s.Mode().PerNode() {
		b.global[id] = struct{}{}
	} else if rebalancesItself(s) {
		b.autoRebalanced[id] = struct{}{}
	}
	for _, p := range s.Endpoint.Ports {
		if k, ok := ingressPort(p); ok {
			b.ports[k] = id
		}
	}
}

// sameRequirements reports whether a service has the same requirements for its tasks, so that only changed places need
// a check.
func sameRequirements(a, b *state.Service) bool {
	if a.Version != b.Version || a.SpecVersion != b.SpecVersion || a.PendingDelete != b.PendingDelete {
		return false
	}
	if a.StackState() != b.StackState() || a.Idle() != b.Idle() || !equal(a.PreStart, b.PreStart) {
		return false
	}
	return sameIteration(a.JobStatus, b.JobStatus) && sameMoves(a.Rebalance, b.Rebalance)
}

func sameIteration(a, b *swarm.JobStatus) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.JobIteration == b.JobIteration
}

func sameMoves(a, b *state.Rebalance) bool {
	if a == nil || b == nil {
		return a == b
	}
	return slices.Equal(a.Tasks, b.Tasks)
}

// recheckAll marks all places to be checked again.
func (s *serviceInfo) recheckAll(now *state.Service) {
	s.all, s.specCheck, s.moving, s.lowest = true, nil, nil, 0
	if now != nil && now.Rebalance != nil {
		s.moving = make(set, len(now.Rebalance.Tasks))
		for _, id := range now.Rebalance.Tasks {
			s.moving[id] = struct{}{}
		}
	}
}

// comparePlaces orders by slot, then by node.
func comparePlaces(a, b state.Place) int {
	return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.NodeID, b.NodeID))
}

// sortedPlaces returns the places of m in order.
func sortedPlaces[V any](m map[state.Place]V) []state.Place {
	return slices.SortedFunc(maps.Keys(m), comparePlaces)
}
