package assign

import (
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

// A deploy that only adds a depends_on replaces no task, so the running ones get the new order.
func TestOrderReachesRunningTasks(t *testing.T) {
	db := &state.Service{ID: "1"}
	db.Spec.Name, db.Spec.Labels = "db", map[string]string{state.LabelStack: "shop"}
	task := &state.Task{ID: "task", ServiceID: db.ID}
	deploy := &state.Deploy{Stack: "shop", Number: 1, Run: &state.DeployRun{Listed: []state.ListedService{
		{Name: "db"}, {Name: "web", After: []state.Condition{{Service: "db"}}},
	}}}
	before := state.New().View().With([]state.Object{db, task})
	after := before.With([]state.Object{db, task, deploy})

	d := newDirty()
	d.note(after, state.Change{New: deploy})
	body := newTaskBody(newLookup(after), task)
	if _, isDirty := d.tasks[task.ID]; !isDirty || newTaskBody(before, task).same(body) {
		t.Error("the task is not sent again")
	}
	if got := body.value(nil).(state.AssignedTask).Order.Dependents; !slices.Equal(got, []string{"web"}) {
		t.Errorf("the task's dependents are %q, want web", got)
	}
}
