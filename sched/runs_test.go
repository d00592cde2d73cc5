package sched

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// runCommand has the scenarios' commands for schedules.
func (s *scenario) runCommand(f []string) string {
	s.t.Helper()
	switch f[0] {
	case "outage": // outage DURATION: the time passes without a leader
		s.clock.Advance(duration(map[string][]string{"d": f[1:]}, "d"))
		s.lead()
	case "run": // run SERVICE: on request
		c := s.store.View().ServiceByName(f[1]).Clone()
		c.StartRun(time.Time{}, s.clock.Now())
		s.apply(state.Op{Action: state.Update, Object: c, Expected: c.Modified})
	case "runs":
		return s.runs(f[1])
	case "year": // year SERVICE ZONE
		return s.year(f[1], f[2])
	default:
		s.stackCommand(f)
	}
	return ""
}

func (s *scenario) runs(name string) string {
	s.settle()
	r := s.store.View().ServiceByName(name).Runs
	at := func(t time.Time) string {
		if t.IsZero() {
			return "-"
		}
		return t.Format("01-02 15:04:05")
	}
	rows := []string{"now\t" + at(s.clock.Now()), "next\t" + at(r.Next)}
	for i, run := range []state.Run{r.Current, r.Last} {
		if run.Exists() {
			rows = append(rows, fmt.Sprintf("%s\t#%d for %s, from %s to %s %s", []string{"current", "last"}[i],
				run.Iteration, at(run.Due), at(run.Started), at(run.Ended), run.Error))
		}
	}
	if !r.Skipped.IsZero() {
		rows = append(rows, fmt.Sprintf("skipped\t%s, overlap: %t", at(r.Skipped), r.Overlap))
	}
	return table(rows...)
}

// year lets a daily job run for 365 days, with a new leader before and after the start of each run. It prints how many
// tasks it has had, on how many days, and those that were not made 24 hours after the one before.
func (s *scenario) year(name, zoneName string) string {
	zone, err := time.LoadLocation(zoneName)
	if err != nil {
		s.t.Fatal(err)
	}
	var odd []string
	var last time.Time
	tasks, days := set{}, set{}
	s.settle()
	for end := s.clock.Now().AddDate(0, 0, 365); ; {
		job := s.store.View().ServiceByName(name)
		if job.Runs.Next.After(end) {
			break
		}
		s.lead()
		s.advance(job.Runs.Next.Sub(s.clock.Now()))
		s.lead()
		s.work()
		for _, t := range s.store.View().TasksByService(job.ID) {
			if _, seen := tasks[t.ID]; seen {
				continue
			}
			local := t.CreatedAt.In(zone)
			tasks[t.ID], days[local.Format(time.DateOnly)] = struct{}{}, struct{}{}
			if gap := local.Sub(last); !last.IsZero() && gap != 24*time.Hour {
				odd = append(odd, fmt.Sprintf("%s\tafter %s", local.Format("2006-01-02 15:04 -0700"), gap))
			}
			last = local
			s.report(t.ID, swarm.TaskStateComplete, "finished")
		}
		s.settle()
	}
	return fmt.Sprintf("%d tasks on %d days\n%s", len(tasks), len(days), table(odd...))
}

// TestRunSurvivesRefusals: a time gets one run and one task, whichever of the leader's batches is refused.
func TestRunSurvivesRefusals(t *testing.T) {
	for refused := range 3 {
		s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
		s.network("ingress", []string{"ingress"})
		s.node("n1", nil)
		s.service("job", strings.Fields("mode=replicated-job label=meshswarm.schedule=@hourly"))
		s.settle()
		batches := 0
		s.interfere = func() {
			batches++
			if batches == refused+1 {
				c := s.store.View().ServiceByName("job").Clone()
				s.apply(state.Op{Action: state.Update, Object: c, Expected: c.Modified})
			}
		}
		s.advance(time.Hour + time.Minute)
		s.work()
		tasks := s.store.View().Tasks()
		if len(tasks) != 1 || tasks[0].Iteration != 1 || !live(tasks[0]) {
			t.Errorf("batch %d refused:\n%s", refused, s.tasks(""))
		}
		s.close()
	}
}

// A run's error keeps the marks that its task's error has.
func TestRunKeepsMarks(t *testing.T) {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	defer s.close()
	s.network("ingress", []string{"ingress"})
	s.node("n1", nil)
	s.service("job", strings.Fields("mode=replicated-job restart=none label=meshswarm.schedule=@hourly"))
	s.settle()
	s.advance(time.Hour + time.Minute)
	s.work()

	task := s.store.View().Tasks()[0].Clone()
	task.Status.State = swarm.TaskStateFailed
	task.SetMessages(reason.Message{}, reason.Sprintf("new words: %s", reason.Private("hunter2")))
	s.apply(state.Op{Action: state.Update, Object: task, Expected: task.Modified})
	s.settle()

	runs := map[string]state.Runs{"job": s.store.View().ServiceByName("job").Runs}
	last := runs["job"].Last
	if got, want := reason.Shown(last.Reasons.Of(last.Error)), "new words "+reason.Hidden; got != want {
		t.Errorf("a viewer sees %q, want %q", got, want)
	}
}
