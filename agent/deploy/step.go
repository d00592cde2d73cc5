package deploy

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// batchBytes limits the specs in the actions of one Result, unless there is only one. The store needs up to four
	// times as much for them.
	batchBytes = 100 << 10
	// A Result of few actions may have more. Each step reads the whole deploy, so a stack of
	// large specs must not take a step for each.
	largeBatchBytes, fewActions = 4 << 20, 100
	// maxText limits a summary or a message, in bytes, and maxMessages their number.
	maxText     = 1 << 10
	maxMessages = 1000
)

// Action is a change of the swarm.
type Action struct {
	// Do is Create, Update or Remove, or SetSites to change only the sites, and leave an update in progress alone.
	// Kind is KindService, KindSecret or KindConfig.
	Do, Kind, Name string
	// ID and Version are those of an object that exists.
	ID      string
	Version uint64
	Spec    swarm.ServiceSpec
	// Login replaces the service's login for its registry, unless it is empty.
	Login string
	// NoHooks is set for a spec that has run before.
	NoHooks bool
	// Undoes is set if the action takes back a change of a failed deploy.
	Undoes bool
	// Deploy is the number to record in the service.
	Deploy int
}

// run is a copy of a deploy during one call of Step.
type run struct {
	*state.DeployRun
	d       *state.Deploy
	history []*state.Deploy
	sw      *Swarm

	dirty   bool
	actions []Action
	// touched names the services that the actions change, for which the view sw is therefore out of date. size counts
	// the bytes of their specs.
	touched map[string]bool
	size    int
	// settlesSites is set if the services are to get the sites of the files, without the guards that they have held.
	settlesSites bool
	// limitsJobs is set for a command's change, which ends if a job finds no node. A deploy waits for one.
	limitsJobs bool
}

func newRun(old *state.Deploy, history []*state.Deploy, sw *Swarm) *run {
	d := *old
	progress := pointer.Value(old.Run)
	progress.Changes = slices.Clone(progress.Changes)
	progress.Messages = slices.Clip(progress.Messages)
	progress.Stayed = slices.Clip(progress.Stayed)
	progress.Protected = slices.Clip(progress.Protected)
	if progress.Failure != nil {
		progress.Failure = new(*progress.Failure)
	}
	d.Run = &progress
	return &run{DeployRun: d.Run, d: &d, history: history, sw: sw, touched: map[string]bool{}}
}

func (r *run) result() Result {
	if !r.dirty {
		return Result{}
	}
	return Result{Deploys: []*state.Deploy{r.d}, Actions: r.actions}
}

// change returns the record of a service's change, or nil.
func (r *run) change(service string) *state.ServiceChange {
	if i := slices.IndexFunc(r.Changes, func(c state.ServiceChange) bool { return c.Name == service }); i >= 0 {
		return &r.Changes[i]
	}
	return nil
}

// wanted returns the deploy's two entries for a service, or nils if the Compose files do not list it.
func (r *run) wanted(service string) (*state.ListedService, *state.DeployedService) {
	if i := slices.IndexFunc(r.Listed, func(l state.ListedService) bool { return l.Name == service }); i >= 0 {
		return &r.Listed[i], &r.d.Services[i]
	}
	return nil, nil
}

func (r *run) enter(phase state.DeployPhase) {
	r.Phase = phase
	r.markMoved()
}

// markMoved records that the deploy has just made progress, and no longer waits.
func (r *run) markMoved() {
	r.Moved = r.sw.Now
	r.Waiting = ""
	r.dirty = true
}

// wait records what the deploy waits for.
func (r *run) wait(what string) {
	if r.Waiting != what {
		r.Waiting = what
		r.say(state.DeployMessage{Text: "Waiting for " + what, Progress: true})
	}
}

func (r *run) say(m state.DeployMessage) {
	r.dirty = true
	Say(r.d, m)
}

// note adds a note or warning, unless the deploy has it already.
func (r *run) note(format string, args ...any) {
	m := state.DeployMessage{Text: reason.Clip(fmt.Sprintf(format, args...), maxText), Note: true}
	if !slices.Contains(r.Messages, m) && len(r.Messages) < maxMessages {
		r.say(m)
	}
}

// Say adds a message to an entry of a Result.
func Say(d *state.Deploy, m state.DeployMessage) {
	if len(d.Run.Messages) < maxMessages {
		m.Text = reason.Clip(m.Text, maxText)
		d.Run.Messages = append(d.Run.Messages, m)
	}
}

// advance carries out steps until a step has to wait, or needs a new view of the swarm.
func (r *run) advance() {
	for r.Phase == state.PhaseRunning {
		if r.Next == len(r.Steps) {
			r.settlesSites = true
			r.end()
			return
		}
		step := r.Steps[r.Next]
		if step.Do == Verify && r.d.Applied.IsZero() {
			if len(r.actions) > 0 && r.mayHoldGuards() {
				return // the sites are settled in a step of their own
			}
			r.d.Applied = r.sw.Now
			r.settlesSites = true
			r.dirty = true
		}
		if r.needsView(step) {
			return
		}
		if !r.await(step) {
			if r.Phase == state.PhaseRunning {
				r.overtake()
			}
			return
		}
		if done := r.make(step); !done {
			return
		}
		r.Next++
		r.markMoved()
	}
}

// needsView reports whether a step has to wait until the actions so far are committed.
func (r *run) needsView(step state.DeployStep) bool {
	if len(r.actions) == 0 {
		return false
	}
	awaitsTouched := slices.ContainsFunc(step.After, func(c state.Condition) bool { return r.touched[c.Service] })
	viewIsStale := awaitsTouched || r.touched[step.Name] || step.Do == Verify
	return viewIsStale || r.isFull()
}

// isFull reports whether further actions have to wait for the next Result.
func (r *run) isFull() bool {
	if len(r.actions) < fewActions {
		return r.size > largeBatchBytes
	}
	return r.size > batchBytes
}

var doing = map[string]string{Create: "Creating", Update: "Updating", Remove: "Removing", Move: "Moving"}

// Announce returns the line that says that an object is being changed.
func Announce(do, kind, name string) string { return doing[do] + " " + kind + " " + name }

// make carries out a step whose conditions are met. It reports whether the step is done.
func (r *run) make(step state.DeployStep) bool {
	s := r.sw.Services[step.Name]
	switch {
	case step.Do == Verify:
		return r.verify()
	case step.Do == Keep, step.Do == Gate:
	case step.Do == Move:
		r.say(state.DeployMessage{Text: Announce(step.Do, step.Kind, step.Name)})
	case step.Kind != KindService:
		r.say(state.DeployMessage{Text: Announce(step.Do, step.Kind, step.Name)})
		r.actions = append(r.actions, Action{Do: step.Do, Kind: step.Kind, Name: step.Name, ID: step.ID})
	case s != nil && s.HookRuns():
		r.wait("the pre_start hook of service " + step.Name + " to end")
		return false
	case step.Do == Create, step.Do == Update:
		r.apply(step, s)
	case s == nil: // it was in another service's way, or has been removed by hand
	case step.Do == Remove:
		r.say(state.DeployMessage{Text: Announce(Remove, KindService, step.Name)})
		r.recordChange(step.Name, s).Removed = true
		r.act(Action{Do: Remove}, step.Name)
	case step.Do == SetSites:
		byHand := r.changedByHand(step.Name)
		r.act(Action{Do: Update, Spec: NextSpec(s.Spec, nil, step.Sites), Deploy: r.d.Number}, step.Name)
		r.recordChange(step.Name, s)
		if byHand { // the service still counts as changed by hand
			r.actions[len(r.actions)-1].Deploy = 0
		}
	}
	return true
}

// apply adds the action that gives a step's service its spec. s is nil if the service does not exist.
func (r *run) apply(step state.DeployStep, s *Service) {
	listed, want := r.wanted(step.Name)
	a := Action{Do: Create, Login: listed.Login, NoHooks: r.d.Restores != 0, Deploy: r.d.Number}
	var have *swarm.ServiceSpec
	if s != nil {
		a.Do, have = Update, &s.Spec
	}
	createdOrRemoved := a.Do != step.Do
	updatedByHand := s != nil && s.Version.Index != step.Version && s.Deploy == 0
	if createdOrRemoved || (updatedByHand && r.Moved.After(r.Began)) {
		r.note("warning: service %s was changed by hand during this deploy, which now gives it the spec of the files",
			step.Name)
	}
	a.Spec = NextSpec(want.Spec, have, step.Sites)
	if step.Restart {
		a.Spec.TaskTemplate.ForceUpdate++
	}
	r.say(state.DeployMessage{Text: Announce(a.Do, KindService, step.Name)})
	r.recordChange(step.Name, s)
	r.act(a, step.Name)
}

// act adds an action on a service.
func (r *run) act(a Action, service string) {
	a.Kind, a.Name = KindService, service
	a.Undoes = r.Phase == state.PhaseUndoing
	if s := r.sw.Services[service]; s != nil {
		a.ID, a.Version = s.ID, s.Version.Index
	}
	text, _ := json.Marshal([]any{a.Spec, pointer.Value(r.sw.Services[service]).Spec}) // plain data
	r.actions = append(r.actions, a)
	r.size += len(text) / 2
	r.dirty = true
	r.touched[service] = true
}

// recordChange records that the deploy changes a service. s is nil if the service does not exist. In a safe deploy, the
// first change also saves the spec that an undo restores.
func (r *run) recordChange(name string, s *Service) *state.ServiceChange {
	c := r.change(name)
	if c == nil || r.changedByHand(name) {
		r.Changes = slices.DeleteFunc(r.Changes, func(c state.ServiceChange) bool { return c.Name == name })
		r.Changes = append(r.Changes, state.ServiceChange{Name: name, First: r.sw.Now, Created: s.neverRan()})
		c = &r.Changes[len(r.Changes)-1]
		if !c.Created && r.d.Safe { // also in a rollback, which a deploy may supersede
			spec, login := s.Running()
			c.Before, c.BeforeLogin = &spec, login
			if !s.runsPreviousSpec() {
				c.BeforeDeploy = s.Deploy
			}
			c.Ran = slices.ContainsFunc(s.Tasks, func(t Task) bool {
				return t.runs() && r.sw.Now.Sub(t.Since) >= state.DefaultMonitor
			})
		}
	}
	c.Deploy = r.d.Number
	c.At = r.sw.Now
	c.Removed = false
	return c
}

// changedByHand reports whether a user has updated, removed or created a service after the deploy had changed it.
func (r *run) changedByHand(service string) bool {
	c, s := r.change(service), r.sw.Services[service]
	switch {
	case c == nil:
		return false
	case c.Removed:
		return s != nil
	}
	return s == nil || s.Deploy != c.Deploy
}

// Refused returns the history entry to store instead of a Result after the swarm has refused one of its actions. None
// of the actions has then been applied. a may be empty if the refusal concerns all of them.
func Refused(history []*state.Deploy, sw *Swarm, a Action, err error) *state.Deploy {
	r := newRun(history[slices.IndexFunc(history, (*state.Deploy).Unfinished)], history, sw)
	what := err.Error()
	if a.Name != "" {
		what = fmt.Sprintf("%s %s %s: %v", a.Do, a.Kind, a.Name, err)
	}
	switch {
	case r.Phase == state.PhaseUndoing && a.Name != "":
		r.stay(a.Name, "its earlier spec is refused: "+err.Error())
	case r.d.Outcome != "":
		r.note("warning: %s", what)
		r.end()
	default:
		r.fail(&failure{summary: reason.Foreign(what)})
	}
	return r.d
}

// Abandon ends the unfinished deploys of a stack after a bug, and leaves its services as they are.
func Abandon(history []*state.Deploy, sw *Swarm, bug string) (ended []*state.Deploy) {
	for _, d := range history {
		if d.Unfinished() {
			r := newRun(d, history, sw)
			r.Steps, r.Next = nil, 0
			f := &failure{summary: reason.Sprintf("the leader has met a bug, which its log describes: %s",
				reason.Private(bug))}
			f.NotUndone = "that may not be safe"
			r.fail(f)
			ended = append(ended, r.d)
		}
	}
	return ended
}

// end ends a deploy that has its outcome, and deletes what only the run needed.
func (r *run) end() {
	r.enter(state.PhaseEnded)
	r.Steps, r.Next = nil, 0
	r.Unused = nil
	r.Listed = slices.Clone(r.Listed)
	for i := range r.Listed {
		r.Listed[i].Login = ""
	}
	for i := range r.Changes {
		r.Changes[i].Before, r.Changes[i].BeforeLogin = nil, ""
	}
}
