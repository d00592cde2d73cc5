package sleep

import (
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
	"github.com/meshswarm/meshswarm/state/feature"
)

const (
	// closingPoll is how often a closing stack is checked, and restlessPoll how often an idle one that cannot sleep is.
	closingPoll  = 20 * time.Millisecond
	restlessPoll = 5 * time.Second
)

// stack has the inputs of a decision about one stack, and collects its result.
type stack struct {
	view  state.View
	usage Usage
	now   time.Time
	name  string
	// services are those that sleep together. temporary ones belong to a `run`, and are never stopped.
	services, temporary []*state.Service

	ops []state.Op
	// wanted is why a sleeping stack wakes up as soon as there is room for it (room.go), or "".
	wanted string
	// next is when the stack has to be checked again if nothing changes; zero is never.
	next time.Time
}

func newStack(view state.View, usage Usage, now time.Time, name string) *stack {
	st := &stack{view: view, usage: usage, now: now, name: name}
	for _, s := range view.ServicesByStack(name) {
		st.add(s)
	}
	return st
}

// add adds one of the stack's services. One that a user has stopped stays so, and does not count.
func (st *stack) add(s *state.Service) {
	switch {
	case s.PendingDelete, s.StackState() == state.StackStopped:
	case s.Spec.Labels[state.LabelTemporary] != "":
		st.temporary = append(st.temporary, s)
	default:
		st.services = append(st.services, s)
	}
}

// decide sets ops and next.
func (st *stack) decide() {
	switch {
	case st.has(state.SleepAsleep):
		st.whileAsleep()
	case st.has(state.SleepClosing):
		st.whileClosing()
	case st.has(state.SleepWaking):
		st.whileWaking()
	case st.sleepAfter() > 0:
		st.whileAwake()
	}
}

func (st *stack) has(phase state.SleepPhase) bool {
	return slices.ContainsFunc(st.services, func(s *state.Service) bool { return s.Sleep.Phase == phase })
}

// isWatched reports whether the stack's tasks and clients matter to decide.
func (st *stack) isWatched() bool {
	hasPhase := func(s *state.Service) bool { return s.Sleep.Phase != "" }
	return st.sleepAfter() > 0 || slices.ContainsFunc(st.services, hasPhase)
}

// sleepAfter returns the stack's idle time, or 0 if one of its services never sleeps.
func (st *stack) sleepAfter() (longest time.Duration) {
	for _, s := range st.services {
		after := s.SleepAfter()
		if after == 0 {
			return 0
		}
		longest = max(longest, after)
	}
	return longest
}

// wasUsed reports whether the stack has had a client within its idle time.
func (st *stack) wasUsed() bool {
	return slices.ContainsFunc(st.services, func(s *state.Service) bool {
		_, wasUsed := st.usage.Causes[s.ID]
		return wasUsed
	})
}

// client reports whether a node has a client of the stack now, and what one of them is.
func (st *stack) client() (cause string, hasOne bool) {
	for _, s := range st.services {
		c, wasUsed := st.usage.Causes[s.ID]
		if _, isIdle := st.usage.Idle[s.ID]; wasUsed && !isIdle {
			cause, hasOne = max(cause, c), true
		}
	}
	return cause, hasOne
}

func (st *stack) whileAwake() {
	if st.wasUsed() {
		return
	}

	switch due := st.lastWork().Add(st.sleepAfter()); {
	case due.After(st.now):
		st.checkAt(due)
	case !st.usage.Complete || !st.isAtRest():
		st.checkAt(st.now.Add(restlessPoll))
	default:
		st.close()
	}
}

// close begins to put the stack to sleep.
func (st *stack) close() {
	st.changeAll(func(s *state.Service) { st.enter(s, state.SleepClosing) })
}

func (st *stack) whileClosing() {
	var modified uint64
	isWhole, isOverdue := true, false
	for _, s := range st.services {
		modified = max(modified, s.Modified)
		isWhole = isWhole && s.Sleep.Phase == state.SleepClosing && !s.UpdatedAt.After(s.Sleep.Since)
		isOverdue = isOverdue || st.isOverdue(s)
	}
	_, hasClient := st.client()

	switch {
	case hasClient, !isWhole, isOverdue, st.sleepAfter() == 0, !st.isAtRest():
		for _, s := range st.services {
			if s.Sleep.Phase == state.SleepClosing {
				st.change(s, func(s *state.Service) { st.enter(s, "") })
			}
		}
	case st.usage.Complete && st.usage.Applied >= modified:
		st.changeAll(func(s *state.Service) {
			s.Stopped = st.now
			st.rememberMemory(s)
			st.enter(s, state.SleepAsleep)
		})
	default:
		st.checkAt(st.now.Add(closingPoll))
	}
}

func (st *stack) whileAsleep() {
	if cause := st.command(); cause != "" {
		st.wake(cause, nil)
		return
	}

	st.wanted, _ = st.client()
	for _, s := range slices.Concat(st.services, st.temporary) {
		if st.wanted == "" && st.isDue(s) {
			st.wanted = "job " + s.Spec.Name
		}
	}
}

// wake starts a sleeping stack. nodes has, by the IDs of services, where their only tasks have room.
func (st *stack) wake(cause string, nodes map[string]string) {
	for _, s := range st.services {
		if s.Sleep.Phase != state.SleepAsleep {
			continue
		}

		st.change(s, func(s *state.Service) {
			s.Start(st.now, cause)
			if feature.SleepMemory.At(st.view.Level()) {
				s.Sleep.Node = nodes[s.ID]
			}
		})
	}
	st.wanted = ""
}

// command returns the change or the command for which a sleeping stack has to wake up at once, or "".
func (st *stack) command() (cause string) {
	for _, s := range st.services {
		switch {
		case s.Sleep.Phase == state.SleepWaking && s.Sleep.Cause != "":
			return s.Sleep.Cause
		case s.Sleep.Phase != state.SleepAsleep, s.SleepAfter() == 0:
			cause = "a change of service " + s.Spec.Name
		}
	}
	if cause != "" {
		return cause
	}

	if slices.ContainsFunc(st.view.Deploys(st.name), (*state.Deploy).Unfinished) {
		return "a deploy"
	}
	for _, s := range slices.Concat(st.services, st.temporary) {
		isCommand := func(t *state.Task) bool { return t.OneOff && !t.Files && isLive(t) }
		if slices.ContainsFunc(st.view.TasksByService(s.ID), isCommand) {
			return "a one-off command"
		}
	}
	return ""
}

// isDue reports whether a scheduled job has to run now. Otherwise the stack is checked again when it has to.
func (st *stack) isDue(s *state.Service) bool {
	if !state.Scheduled(&s.Spec) {
		return false
	}
	job, _ := cron.JobOf(s.Spec.Labels) // the scheduler reports the error

	switch next := job.Next(s.Runs.Checked); {
	case s.Runs.Current.Exists():
		return true
	case next.IsZero():
	case next.After(st.now):
		st.checkAt(next)
	case st.view.Cluster().IsOnHold():
		st.checkAt(st.now.Add(restlessPoll))
	default:
		return true
	}
	return false
}

// isOverdue reports whether a service's phase has reached its limit. Otherwise the stack is checked again then. A phase
// that has begun in the future is that of a leader with another clock, and its age is unknown.
func (st *stack) isOverdue(s *state.Service) bool {
	limit := s.Sleep.Phase.Limit()
	end := s.Sleep.Since.Add(limit)
	if !end.After(st.now) || s.Sleep.Since.After(st.now.Add(limit)) {
		return true
	}

	st.checkAt(end)
	return false
}

// enter begins a phase. A service that never sleeps keeps no record of it.
func (st *stack) enter(s *state.Service, phase state.SleepPhase) {
	s.Sleep.Phase, s.Sleep.Since = phase, st.now
	if phase == "" && s.SleepAfter() == 0 && s.Stopped.IsZero() {
		s.Sleep = state.Sleep{}
	}
}

func (st *stack) change(old *state.Service, edit func(*state.Service)) {
	s := old.Clone()
	edit(s)
	st.ops = append(st.ops, state.Op{Action: state.Update, Object: s, Expected: old.Modified})
}

func (st *stack) changeAll(edit func(*state.Service)) {
	for _, s := range st.services {
		st.change(s, edit)
	}
}

func (st *stack) checkAt(t time.Time) {
	if st.next.IsZero() || t.Before(st.next) {
		st.next = t
	}
}
