package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// outageLimit is how long a new task may be up but useless while its site is down. An application that is still
// starting or migrating does not listen, or answers with 502 or 503, and gets the whole update timeout.
const outageLimit = time.Minute

// isUpButUseless reports whether a new task has finished starting and does not serve its sites: it answers only with
// status 500, or listens elsewhere.
func (s *serviceInfo) isUpButUseless(t *state.Task) bool {
	message := t.StatusMessage()
	if t.Status.State == swarm.TaskStateStarting && message.Code == reason.OtherPort {
		return slices.Contains(state.FormerPorts{}.Sites(s.service.Spec.Labels), message.Port)
	}
	return t.AnswersOnly500()
}

// endsOutage reports whether a new task has kept its sites down for so long that the update fails before its timeout.
// A user who has set a timeout or a start period has said how long the service may take.
func (u *updater) endsOutage(s *serviceInfo, r *rollout, t *state.Task) bool {
	b := u.b
	hasOwnLimit := s.service.Spec.Labels[state.LabelUpdateTimeout] != "" || s.healthCheck().StartPeriod > 0
	if hasOwnLimit || !s.isUpButUseless(t) {
		return false
	}
	b.wakePlace(s.id, t.Place(), b.now.Add(pollInterval))
	if s.isServed() {
		return false
	}
	r.neighborsReady = later(r.neighborsReady, u.neighborsReady(s))
	from := later(b.past(t.AppliedAt), r.neighborsReady) // the node reports each change of the answer
	return !b.informed(from.Add(outageLimit)).After(b.now)
}

// outageFailure describes a task for which endsOutage holds.
func outageFailure(t *state.Task) reason.Message {
	return reason.Sprintf("task %s, which kept its site down for %s (the label %s allows more time)", t.ID,
		outageLimit, state.LabelUpdateTimeout)
}
