package dataplane

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestResolve(t *testing.T) {
	link := func(network, a string) state.Attachment {
		return state.Attachment{NetworkID: network, Addresses: []netip.Prefix{netip.MustParsePrefix(a + "/24")}}
	}
	service := func(name, network, vip string, aliases ...string) *state.Service {
		s := &state.Service{ID: name}
		s.Spec.Name = name
		s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network, Aliases: aliases}}
		if vip != "" {
			s.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{NetworkID: network, Addr: vip + "/24"}}
		}
		return s
	}
	task := func(id, service string, slot int, desired swarm.TaskState, links ...state.Attachment) *state.Task {
		return &state.Task{ID: id, ServiceID: service, ServiceName: service, Slot: slot, NodeID: "n1", Networks: links,
			DesiredState: desired, Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}
	}
	var batch state.Batch
	for _, o := range []state.Object{
		&state.Node{ID: "n1"},
		&state.Network{ID: "a", Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: "App"}}},
		&state.Network{ID: "b", Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: "back"}}},
		service("web", "a", "10.0.1.2", "www"), service("idle", "a", "10.0.1.3"), service("rr", "a", ""),
		service("db", "b", "10.0.2.2"),
		task("w1", "web", 1, swarm.TaskStateRunning, link("b", "10.0.2.11"), link("a", "10.0.1.11")),
		task("w2", "web", 2, swarm.TaskStateRunning, link("a", "10.0.1.12")),
		task("w3", "web", 3, swarm.TaskStateShutdown, link("a", "10.0.1.13")),
		task("r1", "rr", 1, swarm.TaskStateRunning, link("a", "10.0.1.21")),
		task("d1", "db", 1, swarm.TaskStateRunning, link("b", "10.0.2.31")),
	} {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o})
	}
	store := state.New()
	if err := store.Apply(1, batch); err != nil {
		t.Fatal(err)
	}
	const both, unknown = "w1=10.0.1.11 w2=10.0.1.12", "unknown"
	for host, want := range map[string]string{
		"web": both, "WWW.": both, "web.app": both, "tasks.web": both, "10.0.1.2": both,
		"2.web": "w2=10.0.1.12", "10.0.1.12": "w2=10.0.1.12", "rr": "r1=10.0.1.21", "idle": "", "10.0.1.3": "",
		"db": unknown, "db.back": unknown, "10.0.2.2": unknown, "10.0.2.11": unknown, "10.0.1.1": unknown,
		"127.0.0.1": unknown, "example.org": unknown, ".": unknown,
	} {
		targets, known := Resolve(store.View(), "a", host)
		var got []string
		for _, to := range targets {
			got = append(got, to.Task+"="+to.Addr.String())
		}
		if !known {
			got = append(got, unknown)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %v, want %s", host, got, want)
		}
	}
}
