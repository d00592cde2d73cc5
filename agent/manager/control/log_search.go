package control

import (
	"slices"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/state"
)

// SearchedTasks returns the tasks in the store that a query is about and that have a log. The nodes keep the logs of
// many more.
func SearchedTasks(v state.View, q logs.Query) []*state.Task {
	return slices.DeleteFunc(selectedTasks(v, q), func(t *state.Task) bool { return !hasLog(t) })
}

func selectedTasks(v state.View, q logs.Query) (found []*state.Task) {
	for _, s := range selectedServices(v, q) {
		for _, t := range v.TasksByService(s.ID) {
			source := logSource(s)
			source.Task, source.Deploy, source.StackID = t.ID, t.Deploy, t.StackID
			if !t.OneOff && q.Selects(&source) {
				found = append(found, t)
			}
		}
	}
	return found
}

func selectedServices(v state.View, q logs.Query) (found []*state.Service) {
	q.Task, q.Deploy, q.StackID = "", 0, nil
	for _, s := range v.Services() {
		if source := logSource(s); q.Selects(&source) {
			found = append(found, s)
		}
	}
	return found
}

func logSource(s *state.Service) logs.Source {
	return logs.Source{Stack: s.Spec.Labels[state.LabelStack], Service: s.Spec.Name, ServiceID: s.ID}
}

// LogsGoOn returns a function that reports whether a query can still match new lines. As for Docker's log route, it can
// while its task has not ended, or one of its services has not finished. That includes the time in which a removed
// service's tasks stop.
func LogsGoOn(q logs.Query) func(state.View) bool {
	followed := map[string]bool{}
	return func(v state.View) bool {
		if q.Kind != logs.Tasks {
			return true
		}
		if q.Task != "" {
			return slices.ContainsFunc(selectedTasks(v, q), func(t *state.Task) bool {
				return !state.Terminal(t.Status.State)
			})
		}
		for _, s := range selectedServices(v, q) {
			followed[s.ID] = true
		}
		for id := range followed {
			s := v.Service(id)
			if s != nil && !finished(v, s) {
				return true
			}
			if s == nil && len(v.TasksByService(id)) > 0 {
				return true
			}
		}
		return false
	}
}

// nextStackID returns Deploy.StackID for the next entry of a history. A stack gets its ID with its first deploy, and
// never later, because the logs of its earlier deploys would then seem to be another stack's.
func nextStackID(history []*state.Deploy) string {
	if len(history) > 0 && !history[len(history)-1].Found {
		return history[len(history)-1].StackID
	}
	return state.NewID()
}
