package web

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestFindSubject(t *testing.T) {
	web := swarm.Service{ID: "s1"}
	web.Spec.Name, web.Spec.Labels = "shop_web", map[string]string{state.LabelStack: "shop"}
	d := directory{services: []swarm.Service{web}, sites: []api.Site{{Route: "a.test/API", ServiceID: "s1"}}}
	for name, want := range map[string]subject{
		"shop":                     {Stack: "shop"},
		"shop_web":                 {Stack: "shop", Service: "shop_web"},
		"s1":                       {Stack: "shop", Service: "shop_web"},
		"a.test/API":               {Site: "a.test/API"},
		"https://A.test:8443/API/": {Site: "a.test/API"},
		"a.test":                   {},
		"sho":                      {},
	} {
		if got, exists := d.find(name); got != want || exists != (want != subject{}) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
	d.scope = &state.Scope{Stacks: []string{"shop", "blog"}}
	for _, guess := range d.guesses("shop_eu") {
		if !d.scope.HasStack(guess.Stack) {
			t.Errorf("a deployer asks for %+v", guess)
		}
	}
	if got, err := d.onlyStack(); err == nil {
		t.Errorf("of two stacks, a deployer gets %+v", got)
	}
}
