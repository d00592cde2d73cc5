package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
	"github.com/meshswarm/meshswarm/state/reason"
)

// This file has the verdict for a command that changes one service. It treats the change as a deploy of that service.

// soleChange is a change of one service outside a deploy.
type soleChange struct {
	api.AwaitedChange
	// s is a copy of the service's view, and stored the service itself.
	s      *Service
	stored *state.Service
	now    time.Time
	// isFirstLook is set if the caller has had no verdict on the change yet.
	isFirstLook bool
}

// Judge returns the verdict on a service since a change. s is the view of stored.
func Judge(s *Service, stored *state.Service, change api.AwaitedChange, now time.Time) api.Verdict {
	c := soleChange{AwaitedChange: change, s: new(*s), stored: stored, now: now, isFirstLook: change.Since.IsZero()}
	if c.isFirstLook {
		c.Since = c.madeAt()
	}
	return c.describe(c.judge())
}

func (c soleChange) changesSpec() bool {
	return c.Kind == api.AfterUpdate || c.Kind == api.AfterRollback || c.Kind == api.AfterScale
}

// madeAt returns when the service's latest change of this kind was made, or now if the swarm does not record that.
func (c soleChange) madeAt() time.Time {
	switch {
	case c.changesSpec():
		return c.s.UpdatedAt
	case c.Kind == api.AfterRebalance:
		return cmp.Or(pointer.Value(c.stored.Rebalance).Requested, c.s.updateBegan(), c.now)
	}
	return c.now
}

func (c soleChange) judge() verdict {
	s := c.s
	if how := c.supersededBy(); how != "" {
		f := failureOf(s, nil, "service %s was %s before this change had succeeded", s.Spec.Name, how)
		return verdict{failure: f.as(api.Superseded)}
	}

	// A change wakes a stack, which falls asleep again only when all is well.
	isUnawaitedJob := c.Kind == api.AfterStart && state.ModeOf(s.Spec.Mode).Job() && !s.Stopped
	if c.stored.IsStopped() || isUnawaitedJob {
		return verdict{ready: true}
	}

	warnings := c.forgetEarlierUpdate()
	c.expectRequest()
	progress := &state.DeployRun{Began: c.Since, Moved: c.Since}
	if c.changesSpec() || c.Kind == api.AfterRebalance {
		progress.Changes = []state.ServiceChange{{Name: s.Spec.Name, First: c.Since, At: c.Since}}
	}
	r := newRun(&state.Deploy{Run: progress}, nil, &Swarm{Now: c.now, Services: map[string]*Service{s.Spec.Name: s}})
	r.limitsJobs = true

	if s.updateIs(swarm.UpdateStateRollbackStarted) { // the command's outcome is the end of that rollback
		v := r.count(s, c.Since)
		v.ready, v.failure = false, nil
		return v
	}

	v := r.judge(s)
	v.warnings = append(v.warnings, warnings...)
	c.awaitEffects(&v)
	c.qualify(&v)
	return v
}

// supersededBy says what somebody else has done to the service that replaces the change, or returns "".
func (c soleChange) supersededBy() string {
	replicas := pointer.Value(c.s.Spec.Mode.Replicated).Replicas
	isUndone := c.Kind != api.AfterRollback && c.s.updateIs(swarm.UpdateStateRollbackStarted,
		swarm.UpdateStateRollbackPaused, swarm.UpdateStateRollbackCompleted)

	switch {
	case c.stored.StackState() == state.StackStopped && !c.isFirstLook:
		return "stopped with its stack"
	case c.Replicas != nil && replicas != nil && *replicas != *c.Replicas:
		return fmt.Sprintf("scaled to %d", *replicas)
	case c.SpecVersion != 0 && c.SpecVersion != c.stored.SpecVersion && !isUndone:
		return "changed again"
	}
	return ""
}

// forgetEarlierUpdate hides an update that had failed before the change, unless the change asks for the spec again.
// The tasks that it has left behind then count, whatever their version. It returns a warning about those.
func (c soleChange) forgetEarlierUpdate() (warnings []string) {
	s := c.s
	f := updateFailure(s)
	asksForSpec := c.Kind == api.AfterUpdate || c.Kind == api.AfterRollback
	if f == nil || asksForSpec || s.neverRan() || s.updateIs(swarm.UpdateStateRollbackStarted) {
		return nil
	}

	hasJustFailed := func(t Task) bool { return t.ID == f.Task && !t.Since.Before(c.Since) }
	if !s.updateBegan().Before(c.Since) || slices.ContainsFunc(s.Tasks, hasJustFailed) {
		return nil
	}

	if s.pausedByHook() {
		warnings = []string{"all tasks run the previous version: " + s.UpdateStatus.Message}
	}
	if !s.updateIs(swarm.UpdateStateRollbackCompleted) {
		s.Tasks = slices.Clone(s.Tasks)
		for i, t := range s.Tasks {
			s.Tasks[i].UpToDate = t.UpToDate || (t.wanted() && !state.IsHook(&t.Task))
		}
	}
	s.UpdateStatus = nil
	return warnings
}

// expectRequest adjusts the view to what the user has asked for. A requested rollback is an update like any other, and
// the start of a stack is monitored no longer than by default.
func (c soleChange) expectRequest() {
	s := c.s
	status := pointer.Value(s.UpdateStatus)
	switch {
	case c.Kind == api.AfterRollback && status.State == swarm.UpdateStateRollbackStarted:
		status.State = swarm.UpdateStateUpdating
		s.UpdateStatus = &status
	case c.Kind == api.AfterRollback && status.State == swarm.UpdateStateRollbackCompleted:
		status.State = swarm.UpdateStateCompleted
		s.UpdateStatus = &status
	case c.Kind == api.AfterStart:
		s.Spec.UpdateConfig = &swarm.UpdateConfig{Monitor: min(s.monitor(), state.DefaultMonitor)}
	}
}

// awaitEffects delays the success of a change without an update for up to the monitoring period, while it has effects
// that the running tasks do not show: tasks that stop, ports and sites that nodes open, or further nodes.
func (c soleChange) awaitEffects(v *verdict) {
	s := c.s
	if !v.ready || !c.changesSpec() || s.UpdateStatus != nil || state.ModeOf(s.Spec.Mode).Job() {
		return
	}

	wanted, stopping := 0, 0
	for _, t := range s.Tasks {
		switch {
		case t.ended() || t.NodeDown || state.IsHook(&t.Task):
		case t.wanted():
			wanted++
		default:
			stopping++
		}
	}

	var wait time.Duration
	switch {
	case wanted > v.wanted: // the scheduler has yet to see the change
		wait = state.DefaultMonitor
	case stopping > 0, s.Spec.Mode.Global != nil, s.hasOtherEntrances():
		wait = s.monitor()
	}
	v.monitor = max(wait-c.now.Sub(c.Since), 0)
	v.ready = v.monitor == 0
}

// hasOtherEntrances reports whether the last update has changed the service's sites, or the addresses of its ports.
func (s *Service) hasOtherEntrances() bool {
	isEntrance := func(r *label.Row) bool { return r.Key == state.LabelWeb || r.Key == state.LabelPublish }
	before := pointer.Value(s.PreviousSpec).Labels
	return !maps.Equal(state.Labels.Pick(s.Spec.Labels, isEntrance), state.Labels.Pick(before, isEntrance))
}

// qualify adds what the verdict means for a command that has nothing else to wait for.
func (c soleChange) qualify(v *verdict) {
	s, f := c.s, v.failure
	isNowhere := v.ready && v.wanted == 0 && state.ModeOf(s.Spec.Mode).PerNode() && !state.Scheduled(&s.Spec)

	switch {
	case isNowhere && c.changesSpec() && !s.keepsConstraints():
		v.ready, v.warnings = false, nil
		v.failure = failureOf(s, nil, "no node can run service %s: see `meshswarm service explain %s`", s.Spec.Name,
			s.Spec.Name).as(api.NoNode)
	case f == nil || c.Kind != api.AfterStart:
	case f.kind == api.Overdue: // a start has its own timeout
		v.failure = nil
	case f.kind == api.TasksFail && !slices.ContainsFunc(s.Tasks, c.hasEndedSince):
		f.kind = api.FailedBefore
	}
}

func (c soleChange) hasEndedSince(t Task) bool { return t.ended() && !t.Since.Before(c.Since) }

func (s *Service) keepsConstraints() bool {
	constraints := func(spec *swarm.ServiceSpec) []string {
		return pointer.Value(spec.TaskTemplate.Placement).Constraints
	}
	return s.PreviousSpec != nil && slices.Equal(constraints(s.PreviousSpec), constraints(&s.Spec))
}

// describe returns a verdict in the form of the API.
func (c soleChange) describe(v verdict) api.Verdict {
	s, mode := c.s, state.ModeOf(c.s.Spec.Mode)
	out := api.Verdict{
		ServiceID: s.ID, Service: s.Spec.Name, Since: c.Since, SpecVersion: c.stored.SpecVersion,
		Ready: v.ready && v.failure == nil, Warnings: v.warnings, Text: v.text(s),
		StackState: c.stored.StackState(), PerNode: mode.PerNode(), Job: mode.Job(),
		Scheduled: state.Scheduled(&s.Spec),
		Running:   v.running, Completed: v.completed, Wanted: v.wanted, Monitor: v.monitor, Tasks: s.currentTasks(),
	}
	if job := s.Spec.Mode.ReplicatedJob; job != nil {
		out.Concurrent = int(*cmp.Or(job.MaxConcurrent, new(uint64(1))))
	}
	if s.awaitsHook() {
		out.Hook, _ = hookState(s)
	}

	var rollback, summary reason.Message
	if pointer.Value(c.stored.UpdateStatus).State == swarm.UpdateStateRollbackStarted {
		rollback = s.updateMessage()
	}
	if f := v.failure; f != nil {
		summary = f.summary
		out.Failure = &api.ServiceFailure{Kind: f.kind, Message: summary.String(), Task: f.Task, Cause: f.Cause}
	}
	out.Rollback = rollback.String()
	out.Reasons = reason.TableOf(rollback, summary)
	return out
}

// currentTasks returns the task that stands for each slot or node, unless it was stopped or its node is down.
func (s *Service) currentTasks() (tasks []api.TaskProgress) {
	for _, p := range s.places() {
		t := p.current()
		isStopped := t.DesiredState == swarm.TaskStateRemove || t.Status.State == swarm.TaskStateShutdown
		if isStopped || t.NodeDown {
			continue
		}

		shown := api.TaskProgress{
			Slot: t.Slot, State: t.Status.State, DesiredState: t.DesiredState,
			Message: t.Status.Message, Err: t.Status.Err, Reasons: reason.Table(t.Labels[reason.Label]),
		}
		if t.Slot == 0 {
			shown.Node = t.Node
		}
		tasks = append(tasks, shown)
	}

	slices.SortStableFunc(tasks, func(a, b api.TaskProgress) int { return cmp.Compare(a.Node, b.Node) })
	return tasks
}
