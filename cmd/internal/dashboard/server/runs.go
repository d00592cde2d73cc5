package server

import (
	"cmp"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// runsRow describes the runs of a scheduled job. Times are in milliseconds since 1970, and 0 if there is no such run.
type runsRow struct {
	Schedule            string
	Current, Last, Next int64
	Failed              bool
	// Manual reports whether the job may be run on request.
	Manual bool
	// History has the newest run first.
	History []runRow
}

// runRow is one run. Ended is 0 while it is in progress, or if its end is unknown.
type runRow struct {
	ID              uint64 // the iteration
	Started, Ended  int64
	Running, Failed bool
	Error           string `json:",omitempty"`
}

func newRunsRow(s *swarm.Service, r state.Runs, tasks []swarm.Task) *runsRow {
	runs := runsOfTasks(s.ID, tasks)
	for _, run := range []state.Run{r.Last, r.Current} { // the leader remembers only these
		if run.Exists() {
			runs[run.Iteration] = runRow{ID: run.Iteration, Started: millis(run.Started), Ended: millis(run.Ended),
				Running: run.Ended.IsZero(), Failed: run.Error != "", Error: run.Error}
		}
	}
	return &runsRow{
		Schedule: r.Schedule, Current: millis(r.Current.Started), Last: millis(r.Last.Ended), Next: millis(r.Next),
		Failed: r.Last.Error != "", Manual: s.Spec.Labels[state.LabelManual] != "false",
		History: slices.SortedFunc(maps.Values(runs), func(a, b runRow) int { return cmp.Compare(b.ID, a.ID) }),
	}
}

// runsOfTasks reconstructs a job's runs from the tasks that the swarm still lists, by iteration. For each slot or node,
// only the newest task counts for the run's outcome, because earlier ones were retried.
func runsOfTasks(service string, all []swarm.Task) map[uint64]runRow {
	var tasks []*swarm.Task
	for i := range all {
		t := &all[i]
		belongsToRun := t.JobIteration != nil && !state.IsHook(t)
		if t.ServiceID == service && belongsToRun && t.DesiredState != swarm.TaskStateRemove {
			tasks = append(tasks, t)
		}
	}
	slices.SortStableFunc(tasks, func(a, b *swarm.Task) int { return b.CreatedAt.Compare(a.CreatedAt) })
	type try struct {
		iteration uint64
		place     state.Place
	}
	runs, decided := map[uint64]runRow{}, map[try]bool{}
	for _, t := range tasks {
		key := try{t.JobIteration.Index, state.PlaceOf(t.Slot, t.NodeID)}
		run := runs[key.iteration]
		run.ID, run.Started = key.iteration, millis(t.CreatedAt)
		if !decided[key] && state.Terminal(t.Status.State) {
			run.Ended = max(run.Ended, millis(t.Status.Timestamp))
		}
		if !decided[key] && t.Status.State != swarm.TaskStateComplete {
			run.Failed, run.Error = true, cmp.Or(run.Error, t.Status.Err)
		}
		runs[key.iteration], decided[key] = run, true
	}
	return runs
}
