package deploy

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

func TestTimeInTheQueueDoesNotCount(t *testing.T) {
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	queued, preparing := reason.Public("waits for its turn").As(reason.Queued), reason.Public("preparing")
	for _, c := range []struct {
		name      string
		message   reason.Message
		reported  time.Duration
		crashes   int
		isOverdue bool
	}{
		{name: "still queued", message: queued},
		{name: "just out of the queue", message: preparing, reported: 59 * time.Minute},
		{name: "stuck since then", message: preparing, reported: 40 * time.Minute, isOverdue: true},
		{name: "another attempt", message: preparing, reported: 59 * time.Minute, crashes: 1, isOverdue: true},
	} {
		task := Task{UpToDate: true, Since: began.Add(c.reported), Crashes: c.crashes}
		task.DesiredState = swarm.TaskStateRunning
		task.Status = swarm.TaskStatus{State: swarm.TaskStatePreparing, Message: c.message.String()}
		task.Labels = reason.Labeled(nil, c.message)
		r := &run{sw: &Swarm{Now: began.Add(time.Hour)}}

		if f := r.overdue(&Service{Tasks: []Task{task}}, began, ""); (f != nil) != c.isOverdue {
			t.Errorf("%s: the failure is %+v, want one: %t", c.name, f, c.isOverdue)
		}
	}
}
