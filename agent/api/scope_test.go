package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

func TestCheckScope(t *testing.T) {
	scope := func(stack string, domains ...string) *state.Scope {
		return &state.Scope{Stacks: []string{stack}, Domains: domains}
	}
	for name, c := range map[string]struct {
		role  string
		scope *state.Scope
		want  string
	}{
		"a stack":            {RoleDeployer, scope("shop", "shop.example.org"), "<nil>"},
		"patterns":           {RoleDeployer, scope("preview-*", "*.preview.example.org"), "<nil>"},
		"no scope":           {RoleDeployer, nil, "needs a stack"},
		"only a domain":      {RoleDeployer, &state.Scope{Domains: []string{"example.org"}}, "needs a stack"},
		"an admin":           {RoleAdmin, scope("shop"), "only a deployer"},
		"all stacks":         {RoleDeployer, scope("*"), "invalid stack"},
		"a star inside":      {RoleDeployer, scope("pre*view"), "invalid stack"},
		"a slash":            {RoleDeployer, scope("shop/1"), "invalid stack"},
		"all domains":        {RoleDeployer, scope("shop", "*"), "invalid domain"},
		"a domain with path": {RoleDeployer, scope("shop", "example.org/shop"), "invalid domain"},
		"too many":           {RoleDeployer, scope("shop", slices.Repeat([]string{"a.org"}, 33)...), "32 domains"},
	} {
		r := AccessRequest{Name: "ci", Role: c.role, Scope: c.scope, Validity: time.Hour}
		if got := fmt.Sprint(r.Check()); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
