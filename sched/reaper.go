package sched

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// reaper deletes objects that are no longer needed.
type reaper struct {
	b     *board
	draft *draft
	log   *slog.Logger
}

// run deletes removed tasks, surplus history, and then the revisions, services and networks that nothing uses.
func (r *reaper) run() {
	b := r.b
	ended := maps.Clone(b.toReap.services) // services that may have leftovers
	clear(b.toReap.services)
	for _, id := range sorted(b.toReap.tasks) {
		t := b.tasks[id]
		r.draft.together()
		r.draft.keepHostname(t.Task) // the batch with the first attempt may have been refused
		r.draft.drop(t.Task)
		ended[t.ServiceID] = struct{}{}
	}
	grown := slices.SortedFunc(maps.Keys(b.toReap.places), func(x, y placeKey) int {
		return cmp.Or(cmp.Compare(x.service, y.service), comparePlaces(x.place, y.place))
	})
	for _, k := range grown {
		r.trim(k)
		ended[k.service] = struct{}{}
	}
	clear(b.toReap.places)
	for _, id := range sorted(ended) {
		if s := b.services[id]; s != nil {
			r.service(s)
		}
	}
	for _, id := range sorted(b.toReap.networks) {
		r.network(b.networks[id])
	}
	r.leftSubnets()
}

// trim deletes the oldest tasks of a place beyond its history limit. The last task of a place stays, because it may be
// the reason why there is no next one. So does the predecessor of a task that is held at READY, because it determines
// the delay. If restart attempts are limited, the tasks that count as attempts are deleted last, so that moving between
// nodes does not reset the count.
func (r *reaper) trim(k placeKey) {
	s := r.b.services[k.service]
	if s == nil {
		return
	}
	r.dropWithdrawn(s.tasksIn(k.place))
	r.dropEarlierSleeps(s, s.tasksIn(k.place))

	tasks := s.tasksIn(k.place)
	keep := r.b.history(s)
	if keep < 0 || len(tasks) <= keep {
		return
	}
	excess := len(tasks) - keep
	stay := len(tasks) - 1
	for stay > 0 && live(tasks[stay]) && tasks[stay].DesiredState == swarm.TaskStateReady {
		stay--
	}
	for _, counts := range []bool{false, true} {
		for i, t := range tasks[:stay] {
			switch {
			case excess == 0:
				return
			case counts && s.attempts(tasks[i:]) <= keep:
				return
			case s.attempted(t) != counts, r.stillNeeded(s, t):
				continue
			}
			r.draft.together()
			r.draft.drop(t)
			excess--
		}
	}
}

// stillNeeded reports whether a task must stay, whatever the history limit is.
func (r *reaper) stillNeeded(s *serviceInfo, t *state.Task) bool {
	if live(t) || !state.Terminal(t.Status.State) {
		return true
	}
	if t.OneOff && r.b.endOf(t).Add(oneOffResult).After(r.b.now) {
		return true
	}
	return s.service != nil && s.service.PreStart != nil && s.service.PreStart.Task == t.ID
}

// dropWithdrawn deletes the replacements of an adopted task when they have ended, so that it is the last of its place
// again. Scaling down removes the older tasks, too, and leaves them as history.
func (r *reaper) dropWithdrawn(tasks []*state.Task) {
	adopted := false
	for _, t := range tasks {
		if t.DesiredState != swarm.TaskStateRemove {
			adopted = true
		} else if adopted && state.Terminal(t.Status.State) {
			r.draft.together()
			r.draft.drop(t)
		}
	}
}

// dropEarlierSleeps keeps only the last of a place's tasks that a stop has ended, if the service sleeps. The others say
// nothing, would push failures out of the history, and would multiply the memory that a sleeping stack takes.
func (r *reaper) dropEarlierSleeps(s *serviceInfo, tasks []*state.Task) {
	keepsAll := r.b.history(s) < 0
	if s.service == nil || s.service.SleepAfter() == 0 || keepsAll {
		return
	}

	var earlier *state.Task
	for _, t := range tasks {
		hasSlept := t.Stopped && t.Status.State == swarm.TaskStateShutdown
		if !hasSlept {
			continue
		}
		if earlier != nil && !s.attempted(earlier) {
			r.draft.together()
			r.draft.drop(earlier)
		}
		earlier = t
	}
}

// attempted reports whether a task counts as an attempt of the restart policy for its place.
func (s *serviceInfo) attempted(t *state.Task) bool {
	if s.service == nil || s.revision().maxAttempts() == 0 {
		return false
	}
	return isAttempt(t) && t.SpecVersion == s.service.SpecVersion && t.Iteration == s.iteration()
}

func (s *serviceInfo) attempts(tasks []*state.Task) (n int) {
	for _, t := range tasks {
		if s.attempted(t) {
			n++
		}
	}
	return n
}

// service deletes revisions without tasks, and a removed service when all its remaining tasks are on unreachable nodes,
// because their end would never be reported.
func (r *reaper) service(s *serviceInfo) {
	r.draft.together()
	if s.service != nil && s.service.PendingDelete && r.abandoned(s) {
		r.draft.drop(s.service)
		r.log.Info("service removed", "service", s.id)
	}
	for _, v := range sorted(s.revisions) {
		if s.versions[v] == 0 && !s.mayStart(v) {
			r.draft.drop(s.revisions[v].Revision)
		}
	}
}

// mayStart reports whether new tasks can get a version of the spec.
func (s *serviceInfo) mayStart(version uint64) bool {
	if s.service == nil {
		return false
	}
	gate := s.service.PreStart
	return version == s.service.SpecVersion || (gate != nil && version == gate.Before)
}

// abandoned reports whether all remaining tasks of a service have ended or are lost, so that no report is to come.
func (r *reaper) abandoned(s *serviceInfo) bool {
	for _, p := range s.places {
		for _, t := range p.tasks {
			if !r.b.lost(t) && !state.Terminal(t.Status.State) {
				return false
			}
		}
	}
	return true
}

// network deletes a removed network when no task uses it any more.
func (r *reaper) network(n *networkInfo) {
	if n.users > 0 {
		return
	}
	for _, s := range r.b.services {
		if s.service == nil {
			continue
		}
		for _, v := range s.service.Endpoint.VirtualIPs {
			if v.NetworkID == n.network.ID {
				return
			}
		}
	}
	r.draft.together()
	r.draft.drop(n.network)
	r.log.Info("network removed", "network", n.network.ID)
}

// leftSubnets takes a subnet away from the ingress network when that has moved to another, and no task or service has
// an address there any more.
func (r *reaper) leftSubnets() {
	in := r.b.ingress
	if in == nil || r.b.isSetAside(in.network) {
		return
	}
	i := slices.IndexFunc(in.pools, func(p *pool) bool { return in.leaves(p) && p.vacant() })
	if i < 0 {
		return
	}
	n, left := in.network.Clone(), in.pools[i].subnet
	n.IPAM.Configs = slices.DeleteFunc(n.IPAM.Configs, func(c swarm.IPAMConfig) bool {
		return state.SubnetOf(c) == left
	})
	r.draft.together()
	r.draft.put(n)
}
