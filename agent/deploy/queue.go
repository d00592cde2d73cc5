package deploy

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Result is what Step has decided. The entries are valid only if all actions succeed.
type Result struct {
	// Deploys are the entries of the history that change. They share their specs with the old ones.
	Deploys []*state.Deploy
	Actions []Action
}

// Step decides the next move of a stack's deploys. It changes neither of its arguments. After a result that is not
// empty, it may have more to do at once.
func Step(history []*state.Deploy, sw *Swarm) Result {
	if len(history) == 0 {
		return Result{}
	}
	newest := history[len(history)-1]
	i := slices.IndexFunc(history, (*state.Deploy).Unfinished)
	if i < 0 {
		return lateFailure(newest, sw)
	}
	r := newRun(history[i], history, sw)
	switch {
	case r.Phase == state.PhaseUndoing && r.hasRestored(): // the stack is half restored, and nobody else knows the rest
		r.undo()
	case history[i] != newest:
		return giveWay(history, sw)
	case r.Phase == state.PhaseQueued && sw.hookRuns():
		r.waitForHooks()
	case r.Phase == state.PhaseQueued:
		r.begin()
	case r.Phase == state.PhaseRunning:
		r.advance()
	case r.Phase == state.PhaseUndoing:
		r.undo()
	case r.Phase == state.PhaseSettling:
		r.settle()
	}

	r.holdGuards(history[i])
	return r.result()
}

// waitForHooks records that the deploy waits for the hooks of an earlier one, and says how to stop each, in case it
// hangs.
func (r *run) waitForHooks() {
	r.wait("the pre_start hook of an earlier deploy to end")
	for _, s := range r.sw.sorted() {
		const ifItHangs = "note: if the hook of service %s hangs, "
		switch {
		case !s.HookRuns():
		case s.PreviousSpec == nil: // removing a stack's last service also ends its deploys
			r.note(ifItHangs+"stop it with `meshswarm service rm %[1]s`, and deploy again", s.Spec.Name)
		default:
			r.note(ifItHangs+"`meshswarm service rollback %[1]s` stops it, and this deploy goes on", s.Spec.Name)
		}
	}
}

// NeedsStep reports whether Step could have something to do for a stack, now or later.
func NeedsStep(history []*state.Deploy, now time.Time) (unfinished, watched bool) {
	return slices.ContainsFunc(history, (*state.Deploy).Unfinished), isWatched(history[len(history)-1], now)
}

// giveWay ends the unfinished deploys before the newest one. A deploy that has begun is not ended while a hook is
// running. The newest deploy inherits its changes, and so undoes them, too, if it fails.
func giveWay(history []*state.Deploy, sw *Swarm) (all Result) {
	newest := history[len(history)-1]
	heir := newRun(newest, history, sw)
	for _, d := range history[:len(history)-1] {
		if !d.Unfinished() {
			continue
		}
		r := newRun(d, history, sw)
		if r.Phase != state.PhaseQueued && sw.hookRuns() {
			heir.waitForHooks()
			continue
		}
		heir.inherit(r)
		isUndecided := r.Phase == state.PhaseRunning && r.d.Outcome == ""
		if f := r.changedFailure(); f != nil && isUndecided {
			r.record(f)
		}
		switch {
		case r.d.Outcome == "":
			r.supersede("superseded by deploy %d", heir.d.Number)
		case r.Failure != nil && !r.Undone:
			r.Failure.NotUndone = fmt.Sprintf("deploy %d has taken over", heir.d.Number)
		}
		r.end()
		all.Deploys = append(all.Deploys, r.d)
	}
	if newest.Unfinished() { // a stored entry without Run has nothing to run
		all.Deploys = append(all.Deploys, heir.result().Deploys...)
	}
	return all
}

// inherit takes over the changes of a deploy that has neither succeeded nor been undone.
func (r *run) inherit(from *run) {
	isOpen := !from.Undone && from.d.Outcome != state.DeploySucceeded
	if isOpen && len(from.Changes) > 0 {
		r.Changes = slices.Clone(from.Changes)
		r.Previous = from.Previous
		r.dirty = true
	}
}

// begin plans the steps of a deploy that leaves the queue.
func (r *run) begin() {
	if len(r.Changes) == 0 {
		r.Previous = Current(r.history)
	}
	r.enter(state.PhaseRunning)
	r.Began = r.sw.Now
	r.d.Services = slices.Clone(r.d.Services)

	if err := Plan(r.d, r.sw); err != nil {
		r.fail(&failure{summary: reason.FromError(err)})
		return
	}
	if err := r.sw.Admit(r.d); err != nil {
		r.fail(&failure{summary: reason.Foreign(err.Error())})
		return
	}
	r.advance()
}
