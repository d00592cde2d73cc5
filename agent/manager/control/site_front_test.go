package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestOneDefaultHost(t *testing.T) {
	v := siteView(t, siteService("shop", "shop.test:80,default"))
	for _, c := range []struct{ service, sites, want string }{
		{"next", "a.test:80,default", "because site shop.test of service shop has it"},
		{"next", "shop.test/api:80,default a.test:80", ""},
		{"shop", "a.test:80,default", ""},
		{"shop", "a.test:80,default b.test:80,default", "because site b.test of service shop has it"},
	} {
		wantRefusal(t, c.sites, checkSites(v, siteService(c.service, c.sites), true), c.want)
	}
	giver, taker := siteService("giver", "a.test:80,default"), siteService("taker", "b.test:80,default")
	giver.Spec.Labels[state.LabelStack] = "one"
	for stack, want := range map[string]string{"one": "", "two": "only one host"} {
		taker.Spec.Labels[state.LabelStack] = stack
		wantRefusal(t, stack, checkSites(siteView(t, giver), taker, true), want)
	}
}

func TestKeyWarnings(t *testing.T) {
	node := func(id string, role swarm.NodeRole) *state.Node {
		return &state.Node{ID: id, Spec: swarm.NodeSpec{Role: role}, Status: swarm.NodeStatus{State: "ready"}}
	}
	boss, worker := node("boss", swarm.NodeRoleManager), node("worker", swarm.NodeRoleWorker)
	for name, c := range map[string]struct {
		sites string
		swarm []state.Object
		warns bool
	}{
		"the first site": {"a.test:80", []state.Object{boss, worker, siteService("b", "b.test:80,http")}, true},
		"the second":     {"a.test:80", []state.Object{boss, worker, siteService("b", "b.test:80")}, false},
		"plain HTTP":     {"a.test:80,http", []state.Object{boss, worker}, false},
		"one node":       {"a.test:80", []state.Object{boss}, false},
		"two holders":    {"a.test:80", []state.Object{boss, worker, node("vice", swarm.NodeRoleManager)}, false},
	} {
		got := fmt.Sprint(keyWarnings(siteView(t, c.swarm...), siteService("a", c.sites)))
		if strings.Contains(got, "only boss has the sites' TLS keys") != c.warns {
			t.Errorf("%s: %s", name, got)
		}
	}
}
