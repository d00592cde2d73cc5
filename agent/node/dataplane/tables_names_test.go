package dataplane

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/state"
)

// In the sample, web has the VIP .2, serves at .10 and .11, and starts at .12. redis has the VIP .3.
func TestTablesNames(t *testing.T) {
	tasks := func(v view, change func(*state.Endpoint)) {
		for id, e := range v.Endpoints {
			if e.ServiceID == "web" {
				change(&e)
				v.Endpoints[id] = e
			}
		}
	}
	hostname := func(name string) func(view) {
		return func(v view) { tasks(v, func(e *state.Endpoint) { e.Hostname = name }) }
	}
	starting := func(v view) { tasks(v, func(e *state.Endpoint) { e.State = state.EndpointUp }) }
	dnsrr := func(v view) { clear(v.Services["web"].VIPs) }
	const serving, all = "[10.0.16.10 10.0.16.11]", "[10.0.16.10 10.0.16.11 10.0.16.12]"
	for _, tt := range []struct {
		what       string
		changes    []func(view)
		name, want string
	}{
		{"the host name is the service's", []func(view){hostname("web")}, "web", "[10.0.16.2]"},
		{"or an alias", []func(view){hostname("WWW")}, "www", "[10.0.16.2]"},
		{"or another service's", []func(view){hostname("redis")}, "redis", "[10.0.16.3]"},
		{"without a VIP", []func(view){hostname("web"), dnsrr}, "web", serving},
		{"replicas share a host name", []func(view){hostname("box")}, "box", serving},
		{"and none serves yet", []func(view){hostname("box"), starting}, "box", all},
		{"two tasks in a slot", nil, "1.redis", "[10.0.16.21]"},
		{"tasks that all start", []func(view){starting}, "tasks.web", all},
		{"peers, whether they serve or not", nil, "peers.www", all},
		{"but not those that stop", nil, "peers.redis", "[10.0.16.21]"},
		{"no VIP, and none serves", []func(view){dnsrr, starting}, "web", "[]"},
		{"no VIP, and no task", []func(view){dnsrr, func(v view) { clear(v.Endpoints) }}, "web", "[]"},
	} {
		v := sample(t)
		for _, change := range tt.changes {
			change(v)
		}
		names := appOf(t, v).Names
		if got := fmt.Sprint(meaning(names, tt.name)); got != tt.want || names[tt.name] == nil {
			t.Errorf("%s: %s is %v, want %s", tt.what, tt.name, names[tt.name], tt.want)
		}
	}
}

// A node follows the mesh of its swarm, also of one that an earlier release has created.
func TestTablesMeshSubnet(t *testing.T) {
	for own, want := range map[string]string{"100.127.3.1": "100.127.0.0/16", "240.127.0.1": "240.127.0.0/16"} {
		v := sample(t)
		v.Nodes["n1"] = state.AssignedNode{ID: "n1", Mesh: state.MeshIdentity{Addr: addr(own)}}
		if got := v.tables().MeshSubnet.String(); got != want {
			t.Errorf("a node at %s has the mesh %s, want %s", own, got, want)
		}
	}
}

func TestTablesHabits(t *testing.T) {
	for _, tt := range []struct {
		what, habits string
		state        state.EndpointState
		alone, once  bool
		own          bool
	}{
		{what: "as in Swarm", state: state.EndpointUp},
		{what: "a task that starts", habits: "names", state: state.EndpointUp, own: true},
		{what: "one of several that serve", habits: "names", state: state.EndpointServing},
		{what: "the only one", habits: "names", state: state.EndpointServing, alone: true, own: true},
		{what: "a one-off command", habits: "names", state: state.EndpointUp, once: true},
	} {
		v := sample(t)
		e := state.Endpoint{TaskID: "new", ServiceID: "web", NodeID: v.self, State: tt.state,
			Addrs: map[string][]netip.Addr{"app": {addr("10.0.16.99")}, "in": {addr("10.0.0.99")}}}
		maps.DeleteFunc(v.Endpoints, func(string, state.Endpoint) bool { return tt.alone })
		v.Endpoints[e.TaskID] = e
		v.Tasks = map[string]state.AssignedTask{e.TaskID: {
			Task: state.Task{OneOff: tt.once,
				Networks: []state.Attachment{{NetworkID: "in"}, {NetworkID: "app"}}},
			ServiceLabels: map[string]string{state.LabelHabits: tt.habits},
		}}
		if got := appOf(t, v).Own[e.TaskID]["www"]; slices.Equal(got, e.Addrs["app"]) != tt.own {
			t.Errorf("%s: its service's alias is %v for it", tt.what, got)
		}
		got := v.tables().Fallbacks[addr("10.0.0.99")]
		if (got == addr("10.0.16.99")) != (tt.habits != "" && !tt.once) {
			t.Errorf("%s: published ports fall back to %v", tt.what, got)
		}
	}
}

func TestTablesStartingPeers(t *testing.T) {
	v := sample(t)
	starting := v.Endpoints["w3"]
	starting.Starting, starting.Sole = true, true
	v.Endpoints["w3"] = starting
	dnsrr := func() string {
		withVIP := v.Services["web"]
		defer func() { v.Services["web"] = withVIP }()
		without := withVIP
		without.VIPs = nil
		v.Services["web"] = without
		return fmt.Sprint(meaning(appOf(t, v).Names, "www"))
	}
	if got := dnsrr(); got != "[10.0.16.10 10.0.16.11]" {
		t.Errorf("while tasks serve, the name is %s", got)
	}

	preparing := v.Endpoints["w2"]
	preparing.State = state.EndpointUp
	v.Endpoints["w2"] = preparing
	delete(v.Endpoints, "w1")
	if got := dnsrr(); got != "[10.0.16.12]" {
		t.Errorf("while no task serves, the name is %s", got)
	}
	vips := appOf(t, v).VIPs
	web := vips[slices.IndexFunc(vips, func(vip netstack.VIP) bool { return vip.Service == "Web" })]
	if got := fmt.Sprint(web.Backends, web.Starting, web.Sources); got != "[] [10.0.16.12] [10.0.16.12]" {
		t.Errorf("the VIP's backends, starting tasks and sources are %s", got)
	}
	if backends := v.tables().Ports[0].Backends; len(backends) > 0 {
		t.Errorf("the published port leads to %v", backends)
	}
}
