package health

import (
	"fmt"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestStoppedServiceIsNoProblem(t *testing.T) {
	for value, want := range map[string]string{
		"":                  "[error]",
		state.StackStopped:  "[]",
		state.StackStarting: "[info]",
	} {
		s := swarm.Service{ID: "web", UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStatePaused}}
		s.Spec.Name, s.Spec.Labels = "shop_web", map[string]string{state.LabelStackState: value}
		var severities []string
		for _, p := range (Swarm{Services: []swarm.Service{s}}).Problems(time.Now()) {
			if p.Kind == KindService {
				severities = append(severities, p.Severity)
			}
		}
		if got := fmt.Sprint(severities); got != want {
			t.Errorf("with the state %q, the problems are %s, want %s", value, got, want)
		}
	}
}
