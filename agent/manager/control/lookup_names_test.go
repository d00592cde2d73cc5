package control

import (
	"testing"

	cerrdefs "github.com/containerd/errdefs"

	"github.com/meshswarm/meshswarm/state"
)

func TestComposeNameIsNoIDPrefix(t *testing.T) {
	db, other := &state.Service{ID: "x1"}, &state.Service{ID: "dbc1"}
	db.Spec.Name, db.Spec.Labels = "d_db", map[string]string{state.LabelStack: "d"}
	other.Spec.Name = "other"
	v := state.New().View().With([]state.Object{db, other, &state.Task{ID: "dbc2", ServiceID: other.ID}})

	for term, isName := range map[string]bool{"d": true, "db": true, "dbc": false} {
		_, serviceErr := FindService(v, term)
		_, taskErr := FindTask(v, term)
		if cerrdefs.IsNotFound(serviceErr) != isName || cerrdefs.IsNotFound(taskErr) != isName {
			t.Errorf("%s: got %v for a service, and %v for a task", term, serviceErr, taskErr)
		}
	}
}
