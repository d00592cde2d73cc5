package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// lateWatch is how long after its success a crash loop still counts as the deploy's failure.
const lateWatch = 10 * time.Minute

const (
	byHand   = "it was changed by hand during the deploy"
	allTasks = "all tasks to run"
)

// verify reports whether the deploy has succeeded. It records any other outcome.
func (r *run) verify() bool {
	if f := r.changedFailure(); f != nil {
		r.fail(f)
		return false
	}
	var unchanged *failure
	var notes []string
	changedReady, allReady := true, true
	for _, l := range r.Listed {
		s := r.sw.Services[l.Name]
		if s == nil || r.changedByHand(l.Name) {
			continue
		}
		_, want := r.wanted(l.Name)
		isKeptMigration := want.Once && r.change(l.Name) == nil
		if r.d.Restores != 0 && isKeptMigration {
			continue // a rollback does not repeat a migration, so it cannot repair a failed one
		}
		v := r.judge(s)
		for _, text := range v.warnings {
			notes = append(notes, "warning: "+text)
		}
		unchanged = cmp.Or(unchanged, v.failure)
		allReady = allReady && v.ready
		changedReady = changedReady && (v.ready || r.change(l.Name) == nil)
	}
	if unchanged != nil && changedReady {
		unchanged.NotUndone = "the deploy has not changed service " + unchanged.Service
		r.fail(unchanged)
		return false
	}
	if !allReady {
		r.dirty = r.dirty || r.Waiting != allTasks
		r.Waiting = allTasks
		return false
	}
	for _, text := range notes {
		r.note("%s", text)
	}
	return r.conclude()
}

// conclude records the outcome of a deploy whose services work. If a user has changed one of its services by hand, the
// deploy's own spec was never seen to work, so the deploy is superseded instead.
func (r *run) conclude() (succeeded bool) {
	r.d.Outcome = state.DeploySucceeded
	for _, step := range r.Steps[:r.Next] {
		s := r.sw.Services[step.Name]
		_, want := r.wanted(step.Name)
		switch {
		case step.Kind != KindService || want == nil:
		case r.changedByHand(step.Name):
			r.stay(step.Name, byHand)
			r.supersede("superseded by a change of service %s by hand", step.Name)
		case step.Do != Keep || step.Sites != nil || r.change(step.Name) != nil: // the deploy has given it its spec
		case s != nil && s.Version.Index == step.Version: // nobody has touched it
		case s == nil || len(Diff(s.Spec, NextSpec(want.Spec, &s.Spec, nil))) > 0:
			r.stay(step.Name, byHand)
		}
	}
	if r.d.Outcome == state.DeploySucceeded {
		return true
	}
	for _, step := range r.Steps[r.Next:] {
		if step.Kind == KindService {
			r.stay(step.Name, "only a deploy that has succeeded prunes it")
		}
	}
	r.end()
	return false
}

// changedFailure returns the failure of a listed service that the deploy has changed, or nil.
func (r *run) changedFailure() (found *failure) {
	for _, c := range r.Changes {
		if !r.answersFor(c) {
			continue
		}
		// A failure without a task may be only a consequence of another one.
		if f := r.judge(r.sw.Services[c.Name]).failure; f != nil && (found == nil || found.Task == "") {
			found = f
		}
	}
	return found
}

// answersFor reports whether a changed service counts for the deploy's outcome: it is listed, and still has the spec
// that the deploy gave it.
func (r *run) answersFor(c state.ServiceChange) bool {
	listed, _ := r.wanted(c.Name)
	return listed != nil && !c.Removed && !r.changedByHand(c.Name)
}

// supersede marks the deploy as superseded. The arguments say why, and viewers see them.
func (r *run) supersede(format string, args ...any) {
	r.d.SetOutcome(state.DeploySuperseded, reason.Sprintf(format, args...))
}

// record marks the deploy as failed, and lists the steps that are left in the failure.
func (r *run) record(f *failure) {
	f.Cause = reason.Clip(f.Cause, maxText)
	r.d.SetOutcome(state.DeployFailed, f.summary.Clipped(reason.Clip(f.summary.String(), maxText)))
	r.Failure = &f.DeployFailure
	r.dirty = true
	for _, step := range r.Steps[r.Next:] {
		if doing[step.Do] != "" {
			f.Left = append(f.Left, step.Do+" "+step.Kind+" "+step.Name)
		}
	}
}

// fail ends the deploy, or begins to undo it. The actions so far are still applied.
func (r *run) fail(f *failure) {
	r.record(f)
	if f.NotUndone == "" {
		f.NotUndone = r.whyNotUndone()
	}
	if f.NotUndone == "" {
		r.enter(state.PhaseUndoing)
	} else {
		r.end()
	}
}

// stay records why the deploy leaves a service as it is. The first reason is kept.
func (r *run) stay(service, why string) {
	if !r.stays(service) {
		r.Stayed = append(r.Stayed, state.StayedService{Name: service, Why: reason.Clip(why, maxText)})
		r.dirty = true
	}
}

func (r *run) stays(service string) bool {
	return slices.ContainsFunc(r.Stayed, func(s state.StayedService) bool { return s.Name == service })
}

// isWatched reports whether a deploy has succeeded so recently that a crash loop would still fail it.
func isWatched(d *state.Deploy, now time.Time) bool {
	succeeded := d.Run != nil && d.Outcome == state.DeploySucceeded
	return succeeded && len(d.Run.Changes) > 0 && now.Sub(d.Run.Moved) < lateWatch
}

// lateFailure fails a deploy that has just succeeded if a service that it has changed keeps crashing. It undoes
// nothing, because the new version has served.
func lateFailure(d *state.Deploy, sw *Swarm) Result {
	if !isWatched(d, sw.Now) {
		return Result{}
	}
	r := newRun(d, nil, sw)
	for _, c := range r.Changes {
		if !r.answersFor(c) {
			continue
		}
		s := sw.Services[c.Name]
		if s.Stopped {
			continue
		}
		f := r.count(s, c.At).failure
		if f != nil && !state.Scheduled(&s.Spec) && !r.mayNeedOthers(s, f) {
			f.NotUndone = "it had already succeeded"
			r.fail(f)
			break
		}
	}
	return r.result()
}

// Works reports whether all listed services of a deploy that would change nothing have converged.
func Works(d *state.Deploy, sw *Swarm) bool {
	r := newRun(d, nil, sw)
	r.Began = sw.Now
	return !slices.ContainsFunc(r.Listed, func(l state.ListedService) bool {
		v := r.judge(sw.Services[l.Name])
		return !v.ready || len(v.warnings) > 0
	})
}

// Progress returns the state of a deploy for its watchers, with the messages from an index on. Unless sw is nil, it
// includes a line for each service that the deploy waits for.
func Progress(d *state.Deploy, sw *Swarm, from int) api.DeployProgress {
	p := api.DeployProgress{
		Number: d.Number, Phase: d.Run.Phase, Waiting: d.Run.Waiting, Applied: !d.Applied.IsZero(),
		Outcome: d.Outcome, Error: d.Error, Failure: d.Run.Failure, Stayed: d.Run.Stayed,
		Messages: d.Run.Messages[min(from, len(d.Run.Messages)):],
	}
	for _, c := range d.Run.Changes {
		hasStayed := slices.ContainsFunc(p.Stayed, func(s state.StayedService) bool { return s.Name == c.Name })
		if c.Restored && !hasStayed {
			p.Undone = append(p.Undone, c.Name)
		}
	}
	wentWrong := d.Outcome != "" && d.Outcome != state.DeploySucceeded
	if sw == nil || !p.Applied || wentWrong {
		return p
	}
	r := newRun(d, nil, sw)
	for _, l := range r.Listed {
		if s := sw.Services[l.Name]; s != nil {
			v := r.judge(s)
			v.ready = v.ready || d.Outcome == state.DeploySucceeded
			v.detail = cmp.Or(r.outage(s, v), v.detail)
			serves := v.failure == nil && v.running > 0 && v.running >= v.wanted
			p.Services = append(p.Services,
				api.ServiceProgress{Name: l.Name, Ready: v.ready, Serves: serves, Text: v.text(s)})
		}
	}
	return p
}

// text is the line of a service in a display.
func (v verdict) text(s *Service) string {
	isJob := state.ModeOf(s.Spec.Mode).Job()
	switch {
	case v.failure != nil:
		return "failed"
	case s.Stopped, state.Scheduled(&s.Spec), s.awaitsHook():
		return v.detail
	case isJob && v.ready:
		return "job complete"
	case isJob:
		return fmt.Sprintf("%d out of %d complete, %s", v.completed, v.wanted, cmp.Or(v.detail, "starting"))
	case v.ready:
		v.detail = "converged"
	}
	return fmt.Sprintf("%d out of %d tasks, %s", v.running, v.wanted, cmp.Or(v.detail, "starting"))
}
