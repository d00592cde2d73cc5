package volumeset

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// If the snapshot before a new image or before pre_start hooks fails, they do not run. The old tasks keep serving, and
// the leader asks again until a snapshot succeeds or the update's timeout ends it. Only the holder's own snapshot
// counts, so keepers and stores that are down delay nothing. Neither does a snapshot that is merely slow.

// askAgainTime is the time between the requests for a snapshot that keeps failing.
const askAgainTime = time.Minute

// failedRequest returns the index of a service's last request if that has failed and the service insists on it, or -1.
func failedRequest(s *state.VolumeSet, service *state.Service) int {
	isOptional := service.Spec.Labels[state.LabelUpdateSnapshot] == state.SnapshotOptional
	if isOptional || !s.Policy.Active() || goesBack(service) {
		return -1
	}

	for i, q := range slices.Backward(s.Requests) {
		if q.Service != service.Spec.Name {
			continue
		}
		if q.Err == "" || s.Reasons.Of(q.Err).Code == reason.SnapshotSlow {
			return -1
		}
		return i
	}
	return -1
}

func goesBack(service *state.Service) bool {
	u := service.UpdateStatus
	return u != nil && slices.Contains([]swarm.UpdateState{
		swarm.UpdateStateRollbackStarted, swarm.UpdateStateRollbackPaused, swarm.UpdateStateRollbackCompleted,
	}, u.State)
}

// hasNewImage reports whether no replica in a service's history has used its volumes with the present image.
func hasNewImage(v state.View, service *state.Service) bool {
	return !slices.ContainsFunc(v.TasksByService(service.ID), func(t *state.Task) bool {
		r := v.Revision(t.ServiceID, t.SpecVersion)
		if t.Hook || !state.TouchedDisk(t) || r == nil || r.Spec.ContainerSpec == nil {
			return false
		}
		return r.Spec.ContainerSpec.Image == service.Spec.TaskTemplate.ContainerSpec.Image
	})
}

// hasNewHooks reports whether a service's pre_start hooks have yet to begin for its present spec.
func hasNewHooks(v state.View, service *state.Service) bool {
	return service.PreStart != nil && !slices.ContainsFunc(v.TasksByService(service.ID), func(t *state.Task) bool {
		return t.SpecVersion == service.SpecVersion && !t.OneOff && state.TouchedDisk(t)
	})
}

// WhyNoSnapshot returns why a task of a service's present spec must not start after a set's snapshot has failed, or
// nothing. mounts says whether the task mounts the set.
func WhyNoSnapshot(v state.View, s *state.VolumeSet, t *state.Task, mounts bool) reason.Message {
	service := v.Service(t.ServiceID)
	if service == nil || t.OneOff {
		return reason.Message{}
	}

	i := failedRequest(s, service)
	if i < 0 {
		return reason.Message{}
	}

	changesData := (t.Hook && hasNewHooks(v, service)) || (mounts && hasNewImage(v, service))
	if !changesData {
		return reason.Message{}
	}

	// The cause comes last, because a long message is cut.
	return reason.Sprintf("waits for a snapshot of volume %s (the service label %s=%s goes on without one), which has "+
		"failed: %s", s.Name(), state.LabelUpdateSnapshot, state.SnapshotOptional,
		s.Reasons.Of(s.Requests[i].Err)).As(reason.SnapshotFailed)
}

// askAgain repeats the failed request that a change of a service waits for, when that is due.
func (p *Planner) askAgain(s *state.VolumeSet, service *state.Service, mounts bool) {
	i := failedRequest(s, service)
	if i < 0 || cannotSnapshot(p.View, s) != "" {
		return
	}

	failed := s.Requests[i]
	isAwaited := hasNewHooks(p.View, service) || (mounts && hasNewImage(p.View, service))
	if isAwaited && p.due(failed.Since.Add(askAgainTime)) {
		s.Requests = slices.Delete(s.Requests, i, i+1)
		p.request(s, failed.Service, failed.Reason)
	}
}
