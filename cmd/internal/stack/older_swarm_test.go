package stack

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/deploy"
	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestOnlyOlderSwarmsAreDriven(t *testing.T) {
	for name, c := range map[string]struct {
		level, size int
		want        bool
	}{
		"a small stack with nodes of 0.4": {feature.StackHistory.Level(), 1, true},
		"a small stack with nodes of 0.5": {feature.LeaderDeploys.Level(), 1, false},
		"a large stack with nodes of 0.5": {feature.LeaderDeploys.Level(), deploy.MaxBytes, true},
		"a large stack today":             {state.Level, deploy.MaxBytes, false},
	} {
		t.Run(name, func(t *testing.T) {
			plan := newPlan(nil, nil, &compose.Stack{Name: "shop"}, &Options{level: c.level})
			plan.have = &stackState{}
			request := ownapi.DeployRequest{
				Services: make([]state.DeployedService, 1), Listed: make([]state.ListedService, 1),
			}
			request.Services[0].Spec.Labels = map[string]string{"text": strings.Repeat("x", c.size)}
			if got := plan.isTooOldFor(request); got != c.want {
				t.Errorf("the command carries out the deploy: %v, want %v", got, c.want)
			}
		})
	}
}
