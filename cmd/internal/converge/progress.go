package converge

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxBars is the largest number of tasks that get a line each.
	maxBars = 20
	// hintAfter is how long a task may wait for a node before the display tells the user where to find the reason.
	hintAfter = 3 * time.Second
)

// drawing shows the verdicts on one service.
type drawing struct {
	Options
	show  output.Display
	began time.Time
	// numbers has the number of each slot's line. Slots may have gaps, these numbers have none.
	numbers map[int]int
	// hooked is set while an update waits for its hook, and verifying while all tasks run.
	hooked, verifying bool
}

func newDrawing(show output.Display, what Options) *drawing {
	return &drawing{Options: what, show: show, began: time.Now(), numbers: map[int]int{}}
}

func (d *drawing) draw(v api.Verdict) {
	defer d.show.Flush()

	if v.Rollback != "" {
		d.show.Set("rollback", v.Rollback)
	} else if d.hooked && v.Hook == "" && v.Failure == nil {
		d.show.Set(state.PreStartName, "complete")
	}
	d.hooked = v.Hook != ""

	switch {
	case v.Failure != nil && v.Wanted == 0: // an update has ended, or another change has replaced it
	case v.StackState == state.StackStopped:
		d.show.Set("stack", "is stopped; the change applies when it starts")
	case v.StackState == state.StackAsleep:
		d.show.Set("stack", "is asleep")
	case v.StackState == state.StackStarting:
		d.show.Set("stack", "is starting; the service waits for its dependencies")
	case v.Scheduled:
		d.show.Set("job", "waits for its next run")
	case v.Hook != "":
		d.show.Set(state.PreStartName, v.Hook)
	case v.Job:
		d.drawJob(v)
	default:
		d.show.Set("overall progress", d.overall(v))
		d.drawTasks(v)
		d.drawMonitor(v)
	}
}

// overall is the line above those of the tasks.
func (d *drawing) overall(v api.Verdict) string {
	switch {
	case len(d.Moves) > 0:
		moved := max(len(d.Moves)-(v.Wanted-v.Running), 0)
		return fmt.Sprintf("rebalancing: %d out of %d tasks moved", min(moved, len(d.Moves)), len(d.Moves))
	case v.PerNode && v.Wanted == 0:
		return "waiting for new tasks"
	case v.Rollback != "":
		return fmt.Sprintf("rolling back update: %d out of %d tasks", v.Running, v.Wanted)
	}
	return fmt.Sprintf("%d out of %d tasks", v.Running, v.Wanted)
}

func (d *drawing) drawJob(v api.Verdict) {
	if v.PerNode && v.Wanted == 0 {
		d.show.Set("job progress", "waiting for tasks")
		return
	}

	digits := len(strconv.Itoa(v.Wanted))
	d.show.Set("job progress", fmt.Sprintf("%*d out of %d complete %s", digits, v.Completed, v.Wanted,
		bar(v.Completed, v.Wanted)))
	if !v.PerNode {
		active := slices.DeleteFunc(slices.Clone(v.Tasks), api.TaskProgress.Ended)
		allowed := min(v.Concurrent, v.Wanted-v.Completed)
		d.show.Set("active tasks", fmt.Sprintf("%d out of %d tasks", len(active), allowed))
	}

	d.drawTasks(v)
	if v.Ready {
		d.show.Set("", "job complete")
	}
}

func (d *drawing) drawTasks(v api.Verdict) {
	isNumbered := !v.PerNode && len(d.Moves) == 0 && v.Wanted <= maxBars
	if isNumbered && len(d.numbers) == 0 { // the lines are in order before any task is known
		for i := range v.Wanted {
			d.show.Set(fmt.Sprintf("%d/%d", i+1, v.Wanted), "")
		}
	}

	for _, t := range v.Tasks {
		if name, isShown := d.lineOf(v, t); isShown {
			d.show.Set(name, taskLine(t.Task()))
		}
	}

	hasNoNode := func(t api.TaskProgress) bool { return t.State == swarm.TaskStatePending && t.Err != "" }
	if slices.ContainsFunc(v.Tasks, hasNoNode) && time.Since(d.began) > hintAfter {
		d.show.Set("hint", fmt.Sprintf("`meshswarm service explain %s` shows the reason for each node", v.Service))
	}
}

// lineOf returns the name of a task's line: the node of a global service, the slot in a rebalance, or else a number.
func (d *drawing) lineOf(v api.Verdict, t api.TaskProgress) (name string, isShown bool) {
	switch {
	case len(d.Moves) > 0:
		moves := slices.ContainsFunc(d.Moves, func(m state.Move) bool { return m.Slot == t.Slot })
		return fmt.Sprintf("%s.%d", v.Service, t.Slot), moves && len(d.Moves) <= maxBars
	case v.PerNode:
		return t.Node, v.Wanted <= maxBars
	}

	if d.numbers[t.Slot] == 0 {
		d.numbers[t.Slot] = len(d.numbers) + 1
	}
	number := d.numbers[t.Slot]
	return fmt.Sprintf("%d/%d", number, v.Wanted), v.Wanted <= maxBars && number <= v.Wanted
}

// drawMonitor shows for how much longer the tasks have to run.
func (d *drawing) drawMonitor(v api.Verdict) {
	switch {
	case v.Ready:
		d.show.Set("verify", fmt.Sprintf("Service %s converged", v.ServiceID))
	case v.Running < v.Wanted && d.verifying:
		d.show.Set("verify", "Detected task failure")
	case v.Running >= v.Wanted && v.Monitor > 0:
		seconds := v.Monitor/time.Second + 1
		d.show.Set("verify", fmt.Sprintf("Waiting %d seconds to verify that tasks are stable...", seconds))
		if d.Serving != nil {
			d.Serving(d.show)
			d.Serving = nil
		}
	}
	d.verifying = v.Running >= v.Wanted && v.Wanted > 0
}
