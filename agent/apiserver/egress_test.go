package apiserver

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

func withEgress(list string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		if s.Labels == nil {
			s.Labels = map[string]string{}
		}
		s.Labels[egress.Label] = list
	}
}

func inOwnNetwork(name string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: name}}
	}
}

func TestEgressListIsChecked(t *testing.T) {
	_, _, c := startVolumes(t)
	onContainer := func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Labels = map[string]string{egress.Label: "public"}
	}
	refused := func(s swarm.ServiceSpec, want string) {
		t.Helper()
		_, err := c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
		wantText(t, err, want)
	}
	refused(spec("web", withEgress("")), "write none")
	refused(spec("web", withEgress("public,db")), `entry "db"`)
	refused(spec("web", withEgress("none"), inOwnNetwork("host")), `enforced in the network "host"`)
	refused(spec("web", withEgress("public"), inOwnNetwork("bridge")), `enforced in the network "bridge"`)
	refused(spec("web", onContainer), "no effect on a container")
	create(t, c, spec("alone", withEgress("none"), inOwnNetwork("none")))
}

// TestOtherClientsKeepTheEgressList: a raw request of a user has no User-Agent of ours, and package api's requests do.
func TestOtherClientsKeepTheEgressList(t *testing.T) {
	fc, n, c := startVolumes(t)
	const kept = "keeps its egress list"
	hook := addLabel(state.LabelPreStart, `[{"command":["true"]}]`)
	web, lone := create(t, c, stackSpec("shop", "web", withEgress("none"))), create(t, c, spec("a", withEgress("none")))
	hooked := create(t, c, stackSpec("bank", "web", hook))
	other := addUser(t, socketOf(c), n, deployerOf("shop"))
	service := func(id string) *state.Service { return fc.store.View().Service(id) }
	want := func(list string) {
		t.Helper()
		if s := service(web); s.Spec.Labels[egress.Label] != list || s.SpecVersion != 1 {
			t.Fatalf("version %d has the labels %v, want the list %q", s.SpecVersion, s.Spec.Labels, list)
		}
	}
	text := func(changes ...func(*swarm.ServiceSpec)) string {
		encoded, _ := json.Marshal(stackSpec("shop", "web", changes...))
		return string(encoded)
	}
	update := func() string {
		return fmt.Sprint("POST /services/shop_web/update?version=", service(web).Version.Index)
	}
	send := func(request, body, answer, list string) {
		t.Helper()
		if code, got := other.do(t, request, body); code/100 != 2 || !strings.Contains(got, answer) {
			t.Fatalf("%s: %d %s", request, code, got)
		}
		want(list)
	}
	send(update(), text(), kept, "none")
	send(update(), text(withEgress("public")), "", "public")
	send(update()+"&rollback=previous", text(), "", "none")
	send("POST /meshswarm/stacks/shop/submit",
		`{"Listed":[{"Name":"shop_web"}],"Services":[{"Spec":`+text(addLabel("new", "1"))+`}]}`, kept, "none")
	polltest.Until(t, "the deploy", func() bool { return service(web).Spec.Labels["new"] == "1" })
	want("none")

	_, err := api.New(c).SubmitDeploy(t.Context(), "shop", api.DeployRequest{
		Listed:   []state.ListedService{{Name: "shop_web"}},
		Services: []state.DeployedService{{Spec: stackSpec("shop", "web", addLabel("new", "2"))}},
	})
	if err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "today's deploy", func() bool { return service(web).Spec.Labels["new"] == "2" })
	want("")
	send(update(), text(withEgress("public")), "", "public")
	send(update()+"&rollback=previous", text(), "keeps its egress list", "public")

	for id, next := range map[string]swarm.ServiceSpec{
		lone: spec("a"), hooked: stackSpec("bank", "web", hook, withEgress("none")),
	} {
		_, err := c.ServiceUpdate(t.Context(), id, service(id).Version, next, swarm.ServiceUpdateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if s := service(id); s.Spec.Labels[egress.Label] != next.Labels[egress.Label] || s.SpecVersion != 1 {
			t.Errorf("%s, version %d: %v", next.Name, s.SpecVersion, s.Spec.Labels)
		}
	}
}

func TestConfinementToPublicAddresses(t *testing.T) {
	fc, n, c := startVolumes(t)
	web, other := create(t, c, stackSpec("shop", "web")), create(t, c, stackSpec("bank", "web"))
	addTask(t, fc.fakeCluster, web, "task", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	ci := addUser(t, socketOf(c), n, deployerOf("shop"))
	confine := api.AccessUpdate{PublicOnly: new(true)}
	onHost := create(t, c, stackSpec("shop", "agent", inOwnNetwork("host")))
	_, err := api.New(c).UpdateUser(t.Context(), "ci", api.AccessUpdate{PublicOnly: new(true), Force: true})
	wantText(t, err, `shop_agent has the network "host"`)
	if err := c.ServiceRemove(t.Context(), onHost); err != nil {
		t.Fatal(err)
	}
	updateUser(t, c, confine)
	if v := fc.store.View(); !v.Service(web).Confinement.PublicOnly || v.Service(web).SpecVersion != 1 ||
		v.Service(other).Confinement.PublicOnly {
		t.Errorf("%+v\n%+v", v.Service(web), v.Service(other))
	}

	lanDNS := func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.DNSConfig = &swarm.DNSConfig{Nameservers: []string{"10.0.0.1"}}
	}
	for want, s := range map[string]swarm.ServiceSpec{
		"cannot reach 10.0.0.0/8: an admin":   stackSpec("shop", "wide", withEgress("10.0.0.0/8,192.0.2.1,a.example")),
		"cannot have the DNS server 10.0.0.1": stackSpec("shop", "dns", lanDNS),
	} {
		body, _ := json.Marshal(s)
		if code, answer := ci.do(t, "POST /services/create", string(body)); !strings.Contains(answer, want) {
			t.Errorf("%s: %d %s", s.Name, code, answer)
		}
	}
	if !fc.store.View().ServiceByName("shop_wide").Confinement.PublicOnly {
		t.Error("a new service is not confined")
	}
	onBridge := stackSpec("shop", "agent2", inOwnNetwork("bridge"))
	_, err = c.ServiceCreate(t.Context(), onBridge, swarm.ServiceCreateOptions{})
	wantText(t, err, "an admin has confined its stack")

	updateUser(t, c, api.AccessUpdate{PublicOnly: new(false)})
	if fc.store.View().Service(web).Confinement.PublicOnly {
		t.Error("the service is still confined")
	}
}
