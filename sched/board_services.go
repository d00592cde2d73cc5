package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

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
		delete(b.toReap.services, s.id)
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
		b.toAllocate.retryAll = true
	}
	i.service = s
	if b.data.SetService(id, s) {
		b.toPlace.retryAll = true
	}
	for _, r := range i.revisions {
		if r.followBinds(s, b.allNodes, b.volumeSets) {
			b.toPlace.retryAll = true
		}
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
	if a.StackState() != b.StackState() || a.Sleep.Phase != b.Sleep.Phase {
		return false
	}
	if a.Idle() != b.Idle() || !equal(a.PreStart, b.PreStart) {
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

// liveTasks returns a service's tasks that should run and have not ended, by place, the newest of each first.
func (b *board) liveTasks(serviceID string) []*taskInfo {
	var out []*taskInfo
	places := b.services[serviceID].places
	for _, p := range sortedPlaces(places) {
		for _, t := range slices.Backward(places[p].tasks) {
			if live(t) && !state.Terminal(t.Status.State) {
				out = append(out, b.tasks[t.ID])
			}
		}
	}
	return out
}

// history returns how many tasks a place keeps; negative means all. A limit of restart attempts needs the history.
func (b *board) history(s *serviceInfo) int {
	if s.service != nil {
		if n := s.revision().maxAttempts(); n > 0 {
			return int(min(n, 1<<20)) + 1
		}
	}
	if c := b.cluster; c != nil && c.Spec.Orchestration.TaskHistoryRetentionLimit != nil {
		return int(*c.Spec.Orchestration.TaskHistoryRetentionLimit)
	}
	return defaultHistory
}

// keptAsHistory reports whether an ended task that is marked for removal stays as history, with its logs. That applies
// to the slots that scaling down a replicated service has removed. Such a task is ignored when the slot is used again.
func (b *board) keptAsHistory(t *state.Task) bool {
	if t.Slot <= 0 || t.OneOff || t.NodeID == "" {
		return false
	}
	s := b.services[t.ServiceID]
	if s == nil || s.removed() {
		return false
	}
	return s.service.Mode() == state.ModeReplicated && b.history(s) != 0
}

// defaultHistory is how many tasks a place keeps, including the current one (Swarm's default).
const defaultHistory = 5

// sites returns the sites of all services. Unlike the view, they include the rollbacks of the present pass.
func (b *board) sites() siteguard.Swarm {
	var specs []*swarm.ServiceSpec
	for _, s := range b.services {
		if !s.removed() {
			specs = append(specs, &s.service.Spec)
		}
	}
	return siteguard.Of(b.view).With(specs...)
}
