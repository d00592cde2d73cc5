package assign

import (
	"testing"
	"time"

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

func TestTasksOnHoldGetAnEmptyList(t *testing.T) {
	restored := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	held := &state.Cluster{ID: "swarm"}
	held.Spec.Labels = map[string]string{state.LabelRestored: restored.Format(time.RFC3339Nano)}
	held.BeginGeneration("", restored)
	owner := held.Clone()
	owner.EndRestore()

	service := &state.Service{ID: "web"}
	service.Spec.Labels = map[string]string{egress.Label: egress.Public}
	task := &state.Task{ID: "task", ServiceID: "web", NodeID: "node", Hook: true}

	for name, c := range map[string]struct {
		cluster *state.Cluster
		joined  time.Time
		want    string
	}{
		"a drill":              {held, restored, egress.None},
		"after the take-over":  {owner, restored, egress.Public},
		"a node of the backup": {held, restored.Add(-time.Hour), egress.Public},
	} {
		node := &state.Node{ID: "node"}
		node.CreatedAt = c.joined
		v := state.New().View().With([]state.Object{c.cluster, node, service})

		labels := newTaskBody(v, task).value(nil).(state.AssignedTask).ServiceLabels
		if got := egress.In(labels).String(); got != c.want || egress.IsHeld(labels) != (c.want == egress.None) {
			t.Errorf("%s: the task gets the labels %v, want the list %q", name, labels, c.want)
		}
	}

	d := newDirty()
	d.note(state.New().View().With([]state.Object{task}), state.Change{Old: held, New: owner})
	if _, isSent := d.tasks[task.ID]; !isSent {
		t.Error("the task is not sent again after the take-over")
	}
}
