package state

import (
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Labels of jobs that run on a schedule or on request. Package state/cron reads them. They wait for level 3.
const (
	// LabelSchedule has a job's schedules, or ScheduleManual. Such a job does not run when it is created or updated.
	LabelSchedule  = "meshswarm.schedule"
	ScheduleManual = "manual"
	// LabelManual with the value "false" forbids runs on request.
	LabelManual = "meshswarm.schedule.manual"
	// LabelRunTimeout is the time after which a run is stopped.
	LabelRunTimeout = "meshswarm.schedule.timeout"
)

// Scheduled reports whether a spec is that of a job which runs on a schedule or on request.
func Scheduled(s *swarm.ServiceSpec) bool { return s.Labels[LabelSchedule] != "" }

// Runs is the state of a job with LabelSchedule. A run is one iteration of the job.
type Runs struct {
	// Schedule is the value of LabelSchedule for which Checked and Next hold.
	Schedule string `json:"Schedule,omitempty"`
	// Checked is the time up to which each time of the schedule has had its run, or was skipped. Next is the first
	// time after it, or zero if there is none.
	Checked time.Time `json:"Checked,omitzero"`
	Next    time.Time `json:"Next,omitzero"`
	// Current is the run in progress, and Last the newest one that has ended. Each is zero if there is none.
	Current Run `json:"Current,omitzero"`
	Last    Run `json:"Last,omitzero"`
	// Skipped is a time that got no run since the newest run began. Overlap is true if a run was in progress then;
	// otherwise the swarm had no leader.
	Skipped time.Time `json:"Skipped,omitzero"`
	Overlap bool      `json:"Overlap,omitempty"`
}

// Run is one run of a job. The times are by the leader's clock.
type Run struct {
	// Iteration is that of its tasks, from 1.
	Iteration uint64 `json:"Iteration"`
	// Due is the time of the schedule that it is for; zero for a run on request.
	Due     time.Time `json:"Due,omitzero"`
	Started time.Time `json:"Started"`
	Ended   time.Time `json:"Ended,omitzero"`
	// Error says why the run has failed, and ExitCode is that of the task that failed, if it has one. A current run
	// with an error is being stopped.
	Error    string `json:"Error,omitempty"`
	ExitCode int    `json:"ExitCode,omitempty"`
	// Reasons has the private parts of Error.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// SetError says why the run has failed.
func (r *Run) SetError(err reason.Message) {
	r.Error = err.String()
	r.Reasons = reason.TableOf(err)
}

// Exists reports whether r is a run, and not the zero value.
func (r Run) Exists() bool { return r.Iteration > 0 }

// StartRun begins the next run of a job. It changes nothing that s shares with the service that it was copied from.
func (s *Service) StartRun(due, now time.Time) {
	next := s.JobStatus.JobIteration.Index + 1
	s.JobStatus = &swarm.JobStatus{JobIteration: swarm.Version{Index: next}, LastExecution: now}
	s.Runs.Current = Run{Iteration: next, Due: due, Started: now}
	s.Runs.Skipped, s.Runs.Overlap = time.Time{}, false
}

// Idle reports whether the service is a job that gets no new tasks until its next run.
func (s *Service) Idle() bool {
	return Scheduled(&s.Spec) && (!s.Runs.Current.Exists() || s.Runs.Current.Error != "")
}
