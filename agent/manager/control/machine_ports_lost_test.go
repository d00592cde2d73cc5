package control

import (
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

func TestDeployClosesUsedPortsOnlyOnRequest(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newUpgradedWorld(t, true)
		for _, services := range []string{"web=app:1", "web=app:2"} {
			_, err := w.submit(services)
			wantRefusal(t, services, err, "service web uses port 5432/tcp of its own machine")
		}
		answer, err := w.backend.DryRun(api.DryRunRequest{Stack: testStack, Listed: []string{"web"}})
		if err != nil || len(answer.LostPorts) != 1 || !HasOpenMachines(w.store.View()) {
			t.Errorf("the dry run answers %+v and %v, want the port of an open machine", answer, err)
		}

		unchanged, err := parseServices("web=app:1")
		w.must(err)
		unchanged.Safe, unchanged.ClosesPorts = true, true
		_, err = w.backend.submit(testStack, ada, unchanged)
		w.must(err)
		w.settle()
		w.wantMachine("on request", machineClosed)
		if HasOpenMachines(w.store.View()) {
			t.Error("the swarm still counts as having open machines")
		}
	})
}

func TestUpdateAndRollbackLeaveUsedPortsOpen(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newUpgradedWorld(t, true)
		w.must(w.byHand("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "app:2" }))
		if rule := w.store.View().ServiceByName("web").Machine; rule.ClosedFrom != 0 {
			t.Errorf("an update has recorded %+v", rule)
		}

		_, err := w.submit("web=app:1", "rollback")
		w.must(err)
		w.settle()
		w.wantMachine("after a rollback", machineOpen)

		w.deployAndSettle("web=app:1 host=host-gateway")
		w.wantMachine("with the line", machineClosed, "host host-gateway")
	})
}

func TestDeploySaysThatItClosesAMachine(t *testing.T) {
	for services, want := range map[string]bool{"web=app:2": true, "web=app:2 host=host-gateway": false} {
		bubbletest.Test(t, func(t *testing.T) {
			const usesPort = false
			w := newUpgradedWorld(t, usesPort)
			saysSo := func(services string) bool {
				p, err := w.submit(services)
				w.must(err)
				w.settle()
				return slices.ContainsFunc(p.Messages, func(m state.DeployMessage) bool {
					return strings.Contains(m.Text, egress.MachineLine) && strings.HasSuffix(m.Text, "ports for web")
				})
			}

			if got := saysSo(services); got != want {
				t.Errorf("%s: the deploy has a note: %t, want %t", services, got, want)
			}
			if saysSo("web=app:3") {
				t.Errorf("after %s, the next deploy has the note too", services)
			}
		})
	}
}

func TestOpensPort(t *testing.T) {
	used := api.RefusedDestination{Host: "10.0.0.1", Port: 5432}
	for _, c := range []struct {
		host, list string
		want       bool
	}{
		{},
		{host: "host-gateway db", want: true},
		{host: "10.0.0.1 db", want: true},
		{host: "10.0.0.2 db"},
		{list: "10.0.0.0/8:5432", want: true},
		{list: "public,10.0.0.1:22"},
	} {
		spec := &swarm.ServiceSpec{}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Hosts: []string{c.host}}
		if c.list != "" {
			spec.Labels = map[string]string{egress.Label: c.list}
		}
		if got := opensPort(spec, used); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestDeployerAddsNoEntryToAnOpenService(t *testing.T) {
	old, next := &swarm.ServiceSpec{}, &swarm.ServiceSpec{}
	next.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Hosts: []string{"10.0.0.2 db"}}

	deployer := Backend{scope: &state.Scope{}}
	if deployer.mayStayOpen(next, old) || !deployer.mayStayOpen(next, next) {
		t.Error("a deployer's service must stay open only without a new entry")
	}
}
