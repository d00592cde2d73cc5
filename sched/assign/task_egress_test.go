package assign

import (
	"testing"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// A task of any kind and revision gets its service's present list, and gets it again when the confinement changes.
func TestTasksGetTheEgressList(t *testing.T) {
	own, _ := egress.Parse("a.example")
	for _, task := range []*state.Task{{SpecVersion: 1}, {Hook: true}, {Hook: true, OneOff: true}} {
		task.ServiceID = "web"
		var last *taskBody
		for i, want := range []*egress.List{own, own.PublicOnly()} {
			service := &state.Service{ID: "web", SpecVersion: 2, Confinement: state.Confinement{PublicOnly: i > 0}}
			service.Spec.Labels = map[string]string{egress.Label: own.String()}
			body := newTaskBody(state.New().View().With([]state.Object{service}), task)
			got := egress.In(body.value(nil).(state.AssignedTask).ServiceLabels)
			if !got.Equal(want) || (last != nil && last.same(body)) || len(service.Spec.Labels) != 1 {
				t.Errorf("%+v gets %#v, want %#v", task, got, want)
			}
			last = body
		}
	}
}

// A confinement that changes nothing else of a service still reaches its running tasks.
func TestConfinementReachesRunningTasks(t *testing.T) {
	v := state.New().View().With([]state.Object{&state.Task{ID: "task", ServiceID: "web"}})
	open := &state.Service{ID: "web"}
	confined := &state.Service{ID: "web", Confinement: state.Confinement{PublicOnly: true}}
	for _, c := range []state.Change{{Old: open, New: confined}, {Old: confined, New: open}} {
		d := newDirty()
		d.note(v, c)
		if _, isSent := d.tasks["task"]; !isSent {
			t.Errorf("the task is not sent again for %+v", c.New)
		}
	}
}
