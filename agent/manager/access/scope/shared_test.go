package scope

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func sharedWith(stacks string) []state.Object {
	a := named("lent", "")
	a.Labels[api.LabelSharedWith] = stacks
	return []state.Object{
		&state.Network{ID: "n-lent", Spec: swarm.NetworkSpec{Annotations: a}},
		&state.Secret{ID: "s-lent", Spec: swarm.SecretSpec{Annotations: a}},
		&state.Config{ID: "c-lent", Spec: swarm.ConfigSpec{Annotations: a}},
	}
}

func TestSharedObjects(t *testing.T) {
	for _, c := range []struct {
		stacks          string
		allowed, listed bool // for preview-1, and for its deployer
	}{
		{"preview-*", true, true}, {"*", true, true}, {"pre*", true, true}, {"blog,preview-1", true, true},
		{"preview-2*", false, true}, {"shop", false, true}, {"shop_*", false, false}, {"preview", false, false},
		{"", false, false},
	} {
		for _, fields := range []string{
			attaches("lent", ""), attaches("n-lent", ""), `"Secrets":[{"SecretName":"lent"}]`,
			`"Configs":[{"ConfigID":"c-lent","ConfigName":"lent"}]`,
		} {
			s, want := specOf(t, "preview-1_web", "preview-1", fields), " share`"
			if c.allowed {
				want = ""
			}
			v := testSwarm(t, sharedWith(c.stacks)...)
			wantText(t, c.stacks+" "+fields, texts(NewChecker(v, shop, engines).Service(s)), want)
			wantText(t, "given", texts(NewChecker(
				testSwarm(t, append(sharedWith(c.stacks), &state.Service{ID: "given", Spec: *s})...), shop, engines,
			).Service(s)), "")
		}
		v := View(testSwarm(t, sharedWith(c.stacks)...), shop)
		for _, found := range []bool{v.Network("n-lent") != nil, v.Secret("s-lent") != nil, v.Config("c-lent") != nil} {
			if found != c.listed {
				t.Errorf("shared with %q, and listed: %t", c.stacks, found)
			}
		}
	}
	c := NewChecker(testSwarm(t, sharedWith("*")...), shop, engines)
	wantText(t, "an alias", texts(c.Service(specOf(t, "shop_web", "shop", attaches("lent", `"db"`)))), "the name db")
	own := named("shop_b", "shop")
	own.Labels[api.LabelSharedWith] = "*"
	wantText(t, "the label", texts(c.Network(&swarm.NetworkSpec{Annotations: own})), "needs an admin")
}
