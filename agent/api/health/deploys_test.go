package health

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestFailedDeployNamesTheRemedy(t *testing.T) {
	for want, d := range map[string]api.FailedDeploy{
		"because of service web: it was undone, and the version before it runs": {Service: "web", Undone: true},
		"except for db; deploy a corrected version, or see `meshswarm stack rollback --dry-run shop`": {
			Undone: true, Stayed: []string{"db"},
		},
		"or run `meshswarm stack rollback shop`": {CanRollBack: true},
		"(number 2): deploy a corrected version": {},
	} {
		d.Stack, d.Number = "shop", 2
		found := deployProblems(api.Stats{FailedDeploys: []api.FailedDeploy{d}})
		if len(found) != 1 || !strings.HasSuffix(found[0].Text, want) {
			t.Errorf("%+v, want a text that ends in %q", found, want)
		}
	}
}

func TestWayBack(t *testing.T) {
	s := &swarm.Service{PreviousSpec: &swarm.ServiceSpec{}}
	s.Spec.Name, s.Spec.Labels = "shop_web", map[string]string{state.LabelStack: "shop"}
	for want, d := range map[string]api.FailedDeploy{
		"meshswarm stack rollback shop":       {Stack: "shop", CanRollBack: true},
		"meshswarm service rollback shop_web": {Stack: "other", CanRollBack: true},
		"":                                    {Stack: "shop"},
	} {
		if got := wayBack(s, []api.FailedDeploy{d}); got != want {
			t.Errorf("after %+v: %q, want %q", d, got, want)
		}
	}
}
