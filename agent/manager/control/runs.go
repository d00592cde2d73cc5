package control

import (
	"time"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
)

// listRuns returns the state of the scheduled jobs.
func (r request) listRuns() (any, error) {
	all := map[string]state.Runs{}
	for _, s := range r.view.Services() {
		if visibleService(s) && state.Scheduled(&s.Spec) {
			all[s.ID] = s.Runs
		}
	}
	return all, nil
}

// startRun begins a run on request. Runs never overlap, whoever starts them.
func (r request) startRun() (any, error) {
	var run state.Run
	err := change(r.Backend, FindService, r.object, func(v state.View, old *state.Service) ([]state.Op, error) {
		name := old.Spec.Name
		switch job, _ := cron.JobOf(old.Spec.Labels); {
		case !old.Mode().Job():
			return nil, apierr.Invalid("service %s is not a job: `meshswarm service restart` replaces its tasks, and "+
				"`meshswarm run %[1]s COMMAND` runs a command beside them", name)
		case !state.Scheduled(&old.Spec):
			return nil, apierr.Invalid("job %s runs whenever it is updated: `meshswarm service update --force %[1]s` "+
				"runs it again, and with `--schedule manual` it runs only on request", name)
		case !job.Manual:
			return nil, apierr.Invalid("job %s runs only on its schedule: it has manual: false (%s)", name,
				state.LabelManual)
		case old.Runs.Current.Exists():
			return nil, apierr.Conflict("job %s has a run in progress: see `meshswarm service logs --follow %[1]s`",
				name)
		}

		s := old.Clone()
		if s.StackState() == state.StackAsleep { // the leader wakes the rest of the stack
			s.Start(r.Now(), "job "+name)
		}
		awaitsStack := s.Sleep.Phase == state.SleepWaking
		if err := checkStarted(s); err != nil && !awaitsStack {
			return nil, err
		}

		s.StartRun(time.Time{}, r.Now())
		run = s.Runs.Current
		return []state.Op{updateOp(s)}, nil
	})
	return run, err
}
