package cron

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

const (
	// Late is how long after its scheduled time a run may still begin. After that, the time counts as missed.
	Late = time.Minute
	// DefaultTimeout applies to jobs without state.LabelRunTimeout.
	DefaultTimeout = 6 * time.Hour
	// Separator stands between the schedules in state.LabelSchedule.
	Separator = ";"

	maxSchedules = 16
	// clockCorrection is how far the clock has to go back for scheduled times to fire again. Otherwise a job would not
	// run for a year after a clock was a year fast.
	clockCorrection = 3 * time.Hour
)

// Job is what the labels of a job say about its runs.
type Job struct {
	// Schedules is empty for a job that only runs on request.
	Schedules []*Schedule
	// Manual allows runs on request.
	Manual bool
	// Timeout limits a run; 0 is no limit.
	Timeout time.Duration
}

// JobOf reads the labels of a job that has state.LabelSchedule.
func JobOf(labels map[string]string) (j Job, err error) {
	manual, set := labels[state.LabelManual]
	j.Manual = manual != "false"
	if set && j.Manual && manual != "true" {
		return j, fmt.Errorf(`label %s=%q: must be "true" or "false"`, state.LabelManual, manual)
	}
	j.Timeout = DefaultTimeout
	if value, ok := labels[state.LabelRunTimeout]; ok {
		if j.Timeout, err = time.ParseDuration(value); err != nil || j.Timeout < 0 {
			return j, fmt.Errorf("time limit %q: write a duration such as 30m, or 0s for none", value)
		}
	}
	if labels[state.LabelSchedule] == state.ScheduleManual {
		return j, nil
	}
	lines := strings.Split(labels[state.LabelSchedule], Separator)
	if len(lines) > maxSchedules {
		return j, fmt.Errorf("a job may have %d schedules", maxSchedules)
	}
	for _, line := range lines {
		s, err := Parse(line)
		if err != nil {
			return j, err
		}
		j.Schedules = append(j.Schedules, s)
	}
	return j, nil
}

// Next returns the first time of any schedule after an instant, or zero.
func (j Job) Next(after time.Time) (first time.Time) {
	for _, s := range j.Schedules {
		if at := s.Next(after); !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}

// Advance processes the scheduled times up to now. It returns the job's new state, and the scheduled time for which a
// run has to begin, or zero. If the new Next is not after now, that time is still pending: it waits for the current run
// to end, or for the next call.
//
// A caller that does not know yet whether the current run has ended passes sure as false. Then no time is skipped
// because of that run.
func (j Job) Advance(r state.Runs, now time.Time, sure bool) (_ state.Runs, due time.Time) {
	if r.Checked.Sub(now) > clockCorrection {
		r.Checked = now
	}
	r.Next = j.Next(r.Checked)
	if r.Next.IsZero() || r.Next.After(now) {
		return r, due
	}
	firesBy := func(end time.Time, is func(*Schedule) bool) bool {
		return slices.ContainsFunc(j.Schedules, func(s *Schedule) bool {
			at := s.Next(r.Checked)
			return is(s) && !at.IsZero() && !at.After(end)
		})
	}
	queued := firesBy(now, func(s *Schedule) bool { return s.Queue })
	switch oldest := now.Add(-Late); {
	case r.Current.Exists() && (queued || !sure):
	case r.Current.Exists():
		r.Checked, r.Skipped, r.Overlap = now, r.Next, true
	case r.Next.After(oldest):
		r.Checked, due = r.Next, r.Next
	case queued && r.Last.Ended.After(oldest), firesBy(oldest, func(s *Schedule) bool { return !s.SkipMissed }):
		r.Checked, due = now, r.Next // one run for all that have waited, or were missed
	default:
		r.Checked, r.Skipped, r.Overlap = oldest, r.Next, false
	}
	r.Next = j.Next(r.Checked)
	return r, due
}
