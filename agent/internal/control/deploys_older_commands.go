package control

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/control/apierr"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// This file handles client-driven deploys: the command changes the services itself through the service API. Version 0.4
// always does that, and 0.5 for a large stack. Today's command does it only in a swarm with nodes of those versions.
// The leader sees only the entries in the stack's history, which have no Run, and infers the outcomes.

const (
	// updateLag is how long after a deploy has been applied an update may begin that still belongs to it.
	updateLag = time.Minute
	// quietDeploy is how long an unfinished deploy may change nothing before it counts as interrupted.
	quietDeploy = 2 * time.Minute
	// crashCycle is the longest time from one crash of a task in a loop to the next.
	crashCycle     = 6 * time.Minute
	maxDeployError = 1 << 10
)

// outcomeOf returns the outcome of a deploy and its error: the stored ones, or else those that the current state
// of its services implies.
func outcomeOf(v state.View, d *state.Deploy, now time.Time) (state.Outcome, reason.Message) {
	if d.Outcome != "" {
		return d.Outcome, d.Reasons.Of(d.Error)
	}
	if d.Run != nil {
		return state.DeployInProgress, reason.Message{}
	}
	if d.Applied.IsZero() {
		return state.DeployUnfinished, reason.Message{}
	}
	outcome := state.DeploySucceeded
	for _, deployed := range d.Services {
		s := v.ServiceByName(deployed.Spec.Name)
		if s == nil || !visibleService(s) {
			continue
		}
		u := s.UpdateStatus
		ours := startedUpdate(d, u)
		switch {
		case ours && u.State == swarm.UpdateStateUpdating:
			outcome = state.DeployInProgress
		case ours && u.State != swarm.UpdateStateCompleted:
			cause := s.Reasons.Of(cmp.Or(s.RollbackCause, u.Message))
			return state.DeployFailed, reason.Sprintf("service %s: %s", s.Spec.Name, cause)
		case s.CreatedAt.Before(d.CreatedAt):
		default:
			for _, t := range v.TasksByService(s.ID) {
				if crashesSince(t, d.Applied, now) {
					return state.DeployFailed, reason.Sprintf("service %s: its tasks keep failing", s.Spec.Name)
				}
				if shouldRun(t) && state.Rank(t.Status.State) < state.Rank(swarm.TaskStateRunning) {
					outcome = state.DeployInProgress
				}
			}
		}
		if s.Spec.Labels[state.LabelWeb] != deployed.Spec.Labels[state.LabelWeb] {
			continue // its sites have been changed by hand since
		}
		if why, overdue := unservedSite(v, s, d.Applied, now); overdue {
			return state.DeployFailed, reason.Sprintf("service %s: %s", s.Spec.Name, why)
		} else if !why.Empty() {
			outcome = state.DeployInProgress
		}
	}
	return outcome, reason.Message{}
}

// startedUpdate reports whether an update began because of a deploy. u may be nil.
func startedUpdate(d *state.Deploy, u *swarm.UpdateStatus) bool {
	if u == nil || u.StartedAt == nil {
		return false
	}
	return !u.StartedAt.Before(d.CreatedAt) && u.StartedAt.Before(d.Applied.Add(updateLag))
}

// crashesSince reports whether a task is in a crash loop that began when a deploy was applied. One that began later is
// not the deploy's fault.
func crashesSince(t *state.Task, applied, now time.Time) bool {
	if !shouldRun(t) || t.Crashes <= 1 {
		return false
	}
	beganWithDeploy := now.Sub(applied) < time.Duration(t.Crashes)*crashCycle
	recovered := !t.RunningAt.IsZero() && now.Sub(t.RunningAt) >= state.DefaultMonitor
	return beganWithDeploy && !recovered
}

// isSending reports whether an entry belongs to a command that carries out its deploy itself, and has not sent all of
// its changes yet.
func isSending(d *state.Deploy) bool {
	return d.Run == nil && d.Outcome == "" && d.Applied.IsZero()
}

// unservedSite returns the warning about a task that does not listen on the port of a new or changed site, and whether
// ownapi.ListenWait has passed. No update reports this, because a change of sites replaces no task. A task that was
// created long after the deploy was applied says nothing about the deploy.
func unservedSite(v state.View, s *state.Service, applied, now time.Time) (why reason.Message, overdue bool) {
	tasks := newTaskView(v)
	for _, t := range v.TasksByService(s.ID) {
		runs := t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning
		if !runs || unreachable(v, t) || t.CreatedAt.After(applied.Add(updateLag)) {
			continue
		}
		if warning := tasks.notListening(t); warning.Code == reason.SiteUnserved {
			why = warning
			if min(now.Sub(applied), now.Sub(t.RunningAt)) > ownapi.ListenWait {
				return why, true
			}
		}
	}
	return why, false
}

// LeftBehind returns, by stack, the services that an apparently interrupted client-driven deploy did not reach: they
// are missing, or have a different image than the deploy names.
func LeftBehind(v state.View, now time.Time) map[string][]string {
	seen, left := map[string]bool{}, map[string][]string{}
	for _, d := range slices.Backward(v.Deploys("")) {
		newest := !seen[d.Stack]
		seen[d.Stack] = true
		if !newest || !isSending(d) {
			continue
		}
		active, exists := now.Sub(d.CreatedAt) < quietDeploy, false
		var names []string
		for _, deployed := range d.Services {
			s := v.ServiceByName(deployed.Spec.Name)
			if s == nil || s.Spec.TaskTemplate.ContainerSpec.Image != deployed.Spec.TaskTemplate.ContainerSpec.Image {
				names = append(names, deployed.Spec.Name)
			}
			if s != nil {
				exists, active = true, active || updating(s) || now.Sub(s.UpdatedAt) < quietDeploy
			}
		}
		if exists && !active && len(names) > 0 {
			left[d.Stack] = names
		}
	}
	return left
}

// keepFailure stores the outcome of a stack's last deploy if that has failed, before an update of one of its services
// erases the evidence.
func keepFailure(v state.View, s *state.Service, now time.Time) []state.Op {
	stack := s.Spec.Labels[state.LabelStack]
	if stack == "" {
		return nil
	}
	history := v.Deploys(stack)
	if len(history) == 0 || history[len(history)-1].Outcome != "" {
		return nil
	}
	last := *history[len(history)-1]
	outcome, why := outcomeOf(v, &last, now)
	if outcome != state.DeployFailed {
		return nil
	}
	last.SetOutcome(outcome, why)
	return []state.Op{updateOp(last.Clone())}
}

// createDeploy adds an entry to the history of a stack, and deletes those that are too old.
func (r request) createDeploy() (any, error) {
	var spec ownapi.DeploySpec
	if err := httputils.ReadJSON(r.Request, &spec); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkEntry(r.object, spec.Services), checkRecord(spec.Record, r.level())); err != nil {
		return nil, err
	}
	dropEntryReasons(spec.Services)
	var made ownapi.DeployEnd
	err := r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		d := &state.Deploy{Stack: r.object, User: r.URL.Query().Get(ownapi.ParamUser),
			Origin: state.Clip(spec.Origin, 64), Restores: spec.Restores, Record: spec.Record, Services: spec.Services}
		if spec.Found {
			d.User = ""
			d.Found = true
			d.Applied = r.Now()
			d.Outcome = state.DeploySucceeded
		}
		history := v.Deploys(d.Stack)
		if len(history) > 0 {
			d.Safe = history[len(history)-1].Safe
		}
		ops := append(r.appendDeploy(v, history, d), startOps(servicesOf(v, d.Stack))...)
		made.Number = d.Number
		return ops, nil
	})
	return made, err
}

// endDeploy records how far a deploy has got.
func (r request) endDeploy() (any, error) {
	var end ownapi.DeployEnd
	if err := httputils.ReadJSON(r.Request, &end); err != nil {
		return nil, err
	}
	return nil, r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		history := v.Deploys(r.object)
		i := slices.IndexFunc(history, func(d *state.Deploy) bool { return d.Number == end.Number && d.Run == nil })
		if i < 0 {
			return nil, apierr.NotFound("stack %s has no deploy %d", r.object, end.Number)
		}
		d := history[i].Clone()
		noteSecrets(v, d)
		if end.Applied && d.Applied.IsZero() {
			d.Applied = r.Now()
		}
		if end.Error != "" {
			d.Outcome, d.Error = state.DeployFailed, state.Clip(end.Error, maxDeployError)
		} else if end.Succeeded {
			d.Outcome, d.Error = state.DeploySucceeded, ""
		}
		return []state.Op{updateOp(d)}, nil
	})
}

// restoreService creates or updates a service without running its hooks.
func (r request) restoreService() (any, error) {
	var c ownapi.Change
	var spec swarm.ServiceSpec
	if err := httputils.ReadJSON(r.Request, &c); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(c.Spec, &spec); err != nil {
		return nil, apierr.Invalid("the service's spec: %w", err)
	}
	b, auth := r.forClient(r.Request), r.Header.Get(registry.AuthHeader)
	b.restoring = true
	if c.ID == "" {
		return b.CreateService(spec, auth, false)
	}
	return b.UpdateService(c.ID, c.Version, spec, swarm.ServiceUpdateOptions{EncodedRegistryAuth: auth}, false)
}
