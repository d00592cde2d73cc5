package apiserver

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/state"
)

// deployerOf returns the rights of the deployer ci.
func deployerOf(stacks ...string) access.Rights {
	return access.Rights{Name: "ci", Role: api.RoleDeployer, Scope: &state.Scope{Stacks: stacks}}
}

func TestDeployerRights(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n := usersNode(t, fc)
	_, c := start(t, Config{Node: n})
	ci := addUser(t, socketOf(c), n, deployerOf("shop"))
	ci.want(t, "GET "+api.RouteSelf.Path, 200, `"Role":"deployer","Logs":true,"Exec":true,"Scope":{"Stacks":["shop"]}`)
	ci.want(t, "GET /v1.47/info", 200, `"ControlAvailable":true`)
	ci.want(t, "GET /_ping?new=1", 403, "the parameter new is for admins")
	ci.want(t, "GET /containers/json", 403, "ci may only deploy and operate shop, and this is for admins")
}

func TestCacheOfDeployer(t *testing.T) {
	who := deployerOf("pre*", "preview-*", "preview-main", "shop")
	for stack, want := range map[string]string{
		"preview-1": "ci preview-*", "preview-2": "ci preview-*", "press": "ci pre*", "preview-main": "preview-main",
		"shop": "shop",
	} {
		if got := cacheOf(who, stack); got != want {
			t.Errorf("%s has the cache %q", stack, got)
		}
	}
}
