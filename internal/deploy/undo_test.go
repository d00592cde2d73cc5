package deploy

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestResultNotSafe(t *testing.T) {
	changed := []state.ServiceChange{{Name: "web", Ran: true}}
	for _, tt := range []struct {
		name      string
		deploy    state.Deploy
		changes   []state.ServiceChange
		notUndone string
		want      bool
	}{
		{name: "without safe deploys", changes: changed, want: true},
		{name: "with safe deploys", deploy: state.Deploy{Safe: true}, changes: changed},
		{name: "nothing has changed"},
		{name: "a rollback", deploy: state.Deploy{Restores: 1}, changes: changed},
		{name: "the failure has its own reason", changes: changed, notUndone: "it had already succeeded"},
	} {
		tt.deploy.Run = &state.DeployRun{Phase: state.PhaseRunning, Changes: tt.changes}
		r := newRun(&tt.deploy, nil, &Swarm{})
		f := &failure{summary: reason.Public("a task has failed")}
		f.Service, f.NotUndone = "web", tt.notUndone
		r.fail(f)
		if got := r.result().NotSafe; got != tt.want {
			t.Errorf("%s: NotSafe is %v, want %v (%q)", tt.name, got, tt.want, r.Failure.NotUndone)
		}
	}
}
