package volumeset

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A set gets an unscheduled snapshot when a user asks for one, before a service that mounts it runs another image, and
// before pre_start hooks run in its stack: a migration usually reaches the database through the network.

const (
	// guardTime is how long a change of a service waits for its snapshot. Where the pause adapts, it also waits for
	// guardPauses times the pause: a snapshot reads the busy files several times, and another may be under way.
	guardTime, guardPauses = 2 * time.Minute, 10
	// answerTime is how long the outcome of a request stays in the set.
	answerTime = 10 * time.Minute
	// maxDropped limits VolumeSet.Dropped, and maxSeen the entries of removed services in VolumeSet.Seen.
	maxDropped, maxSeen = 256, 64
)

// cannotSnapshot returns why a set's holder takes no snapshot now, or "".
func cannotSnapshot(v state.View, s *state.VolumeSet) string {
	switch {
	case !s.Policy.Active():
		return "no service asks for copies of it (" + state.LabelVolumeCopies + ")"
	case !s.Open():
		return "it is changing nodes"
	case !ready(v.Node(s.Holder)) || s.Status.Fenced:
		return "its node is not ready"
	}
	return ""
}

// exposure returns the entries of VolumeSet.Seen for a service as it is now: its image and its pending hooks. A changed
// entry calls for a snapshot. mounts says whether the service mounts the set.
func exposure(v state.View, s *state.VolumeSet, service *state.Service, mounts bool) map[string]string {
	name, stack := service.Spec.Name, service.Spec.Labels[state.LabelStack]
	entries := map[string]string{}
	if mounts {
		entries["image of "+name] = service.Spec.TaskTemplate.ContainerSpec.Image
	}
	inStack := func(u state.VolumeUser) bool {
		user := v.ServiceByName(u.Service)
		return user != nil && user.Spec.Labels[state.LabelStack] == stack
	}
	if service.PreStart == nil {
		return entries
	}
	if mounts || (stack != "" && slices.ContainsFunc(s.Users, inStack)) {
		entries["hooks of "+name] = fmt.Sprint(service.ID, ".", service.SpecVersion)
	}
	return entries
}

// reasonFor returns why a service's present spec needs a snapshot that has not been requested, or "".
func reasonFor(v state.View, s *state.VolumeSet, entries map[string]string) (why string) {
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		what, service, _ := strings.Cut(key, " of ")
		switch was, known := s.Seen[key]; {
		case was == entries[key]:
		case what == "hooks":
			why = "before the pre_start hooks of " + service
		case known:
			image, _, _ := strings.Cut(entries[key], "@")
			why = "before " + service + " ran " + image
		}
	}
	if why == "" || !hasSnapshots(s) || cannotSnapshot(v, s) != "" {
		return ""
	}
	return why
}

// AwaitsSnapshot reports whether the tasks of a service's present spec have to wait for a snapshot of a set. mounts
// says whether they mount it.
func AwaitsSnapshot(v state.View, s *state.VolumeSet, service *state.Service, mounts bool) bool {
	if reasonFor(v, s, exposure(v, s, service, mounts)) != "" {
		return true
	}
	return slices.ContainsFunc(s.Requests,
		func(q state.SnapshotRequest) bool { return q.Pending() && q.Service == service.Spec.Name })
}

// guard requests the snapshots that changes of services wait for, and ends the requests that are over.
func (p *Planner) guard(s *state.VolumeSet) {
	if !s.Policy.Active() && !hasSnapshots(s) {
		s.Seen, s.Requests = nil, nil
		return
	}
	users, current := p.services(s), map[string]string{}
	for _, service := range p.View.Services() {
		mounts := slices.Contains(users, service)
		mayAffectSet := mounts || service.PreStart != nil
		if service.PendingDelete || !mayAffectSet {
			continue
		}
		entries := exposure(p.View, s, service, mounts)
		if why := reasonFor(p.View, s, entries); why != "" {
			p.request(s, service.Spec.Name, why)
		}
		p.askAgain(s, service, mounts)
		maps.Copy(current, entries)
	}
	if s.Seen == nil || len(s.Seen) > len(current)+maxSeen {
		s.Seen = current
	}
	maps.Copy(s.Seen, current)
	for i := range s.Requests {
		switch q := &s.Requests[i]; {
		case !q.Pending():
		case cannotSnapshot(p.View, s) != "":
			p.setText(s, &q.Err, reason.Public(cannotSnapshot(p.View, s)))
		case q.Service != "" && p.due(q.Since.Add(p.patience(s, q.Service))):
			slow := reason.Sprintf("it took more than %s", p.patience(s, q.Service))
			p.setText(s, &q.Err, slow.As(reason.SnapshotSlow))
		}
	}
	s.Requests = slices.DeleteFunc(s.Requests, func(q state.SnapshotRequest) bool {
		return !q.Pending() && p.due(q.Since.Add(answerTime)) && p.due(q.Taken.Add(linger))
	})
}

// patience returns how long a change of a service waits for its snapshot. The wait counts toward the update timeout, so
// long pauses extend it only to half of that.
func (p *Planner) patience(s *state.VolumeSet, name string) time.Duration {
	service := p.View.ServiceByName(name)
	if service == nil || !s.Policy.AutoPause {
		return guardTime
	}
	needed := guardTime + (guardPauses * s.Status.Pause).Truncate(time.Second)
	return max(guardTime, min(needed, state.UpdateTimeout(service.Spec.Labels)/2))
}

// request adds a request, and reports whether the set had room for it.
func (p *Planner) request(s *state.VolumeSet, service, why string) bool {
	if len(s.Requests) == state.MaxSnapshotRequests {
		i := slices.IndexFunc(s.Requests, func(q state.SnapshotRequest) bool { return !q.Pending() })
		if i < 0 {
			return false
		}
		s.Requests = slices.Delete(s.Requests, i, i+1)
	}
	s.Requests = append(s.Requests, state.SnapshotRequest{
		ID: p.NewID(), Service: service, Reason: why, Since: p.Now,
	})
	return true
}

// change returns the update of a volume's set that f makes. The errors are for users.
func (p *Planner) change(volume string, f func(*state.VolumeSet) error) (state.Op, error) {
	found, err := p.View.FindVolumeSet(volume)
	if err != nil {
		return state.Op{}, err
	}

	s := found.Clone()
	if s == nil {
		return state.Op{}, p.whyNoSet(volume)
	}
	return state.Op{Action: state.Update, Object: s, Expected: s.Modified}, f(s)
}

// Snapshot returns the change that asks for a snapshot which is kept until a user removes it. The new request is the
// last in the set's Requests.
func (p *Planner) Snapshot(volume string) (state.Op, error) {
	return p.change(volume, func(s *state.VolumeSet) error {
		if why := cannotSnapshot(p.View, s); why != "" {
			return fmt.Errorf("volume %s gets no snapshot now: %s", volume, why)
		}
		if !p.request(s, "", "on request") {
			return fmt.Errorf("%d snapshots of volume %s are waiting already", len(s.Requests), volume)
		}
		return nil
	})
}

// Drop returns the change that removes a snapshot from all places.
func (p *Planner) Drop(volume, id string) (state.Op, error) {
	return p.change(volume, func(s *state.VolumeSet) error {
		if s.Change != nil {
			return p.busy(s, volume)
		}
		s.Spared = slices.DeleteFunc(s.Spared, func(o string) bool { return o == id })
		if !slices.Contains(s.Dropped, id) {
			s.Dropped = append(s.Dropped[max(0, len(s.Dropped)+1-maxDropped):], id)
		}
		return nil
	})
}

// Restore returns the change that takes a set back to a snapshot, on its holder.
func (p *Planner) Restore(volume, id string) (state.Op, error) {
	return p.change(volume, func(s *state.VolumeSet) error {
		if err := checkReplaceable(s); err != nil {
			return err
		}

		holder := p.View.Node(s.Holder)
		switch {
		case s.Change != nil || s.Arriving:
			return p.busy(s, volume)
		case s.Behind():
			return fmt.Errorf("volume %s %s", volume, p.behind(s))
		case !hasAll(holder, s.Volumes):
			return fmt.Errorf("no node has volume %s, so there is nothing to replace: leave out --in-place", volume)
		case unavailable(holder) != "":
			return fmt.Errorf("volume %s is on node %s, which %s: wait for it, or leave out --in-place to continue on "+
				"another node", volume, holder.Name(), unavailable(holder))
		case slices.Contains(s.Dropped, id):
			return fmt.Errorf("snapshot %s has been removed", id)
		}
		Spare(s, id)
		c := p.begin(s, state.ChangeRestore, s.Holder)
		c.ByHand, c.Snapshot = true, id
		return nil
	})
}
