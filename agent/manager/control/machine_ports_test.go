package control

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// deployAndSettle deploys, and returns the messages.
func (w *world) deployAndSettle(services string) (messages string) {
	w.t.Helper()
	_, err := w.submit(services)
	w.must(err)
	w.settle()

	for _, m := range w.history()[len(w.history())-1].Run.Messages {
		messages += m.Text + "\n"
	}
	return messages
}

// newUpgradedWorld has the service web as 0.6 has stored it. Its node reports a port of the machine.
func newUpgradedWorld(t *testing.T, stillOpen bool) *world {
	w := newWorld(t)
	w.endTerm()
	w.backend.AskRefusals = func(context.Context, *state.Node, string) ([]api.RefusedDestination, error) {
		return []api.RefusedDestination{{Protocol: "tcp", Port: 5432, Machine: true, StillOpen: stillOpen}}, nil
	}
	w.elect()

	w.deployAndSettle("web=app:1")
	w.wantMachine("a new service", machineClosed)
	s := w.store.View().ServiceByName("web").Clone()
	s.Machine = state.MachineRule{}
	w.must(w.propose(updateOp(s)))
	return w
}

const machineClosed, machineOpen = true, false

// wantMachine checks the tasks of web that should run.
func (w *world) wantMachine(when string, want bool, approved ...string) {
	w.t.Helper()
	v := w.store.View()
	s := v.ServiceByName("web")
	tasks := slices.DeleteFunc(v.TasksByService(s.ID), func(t *state.Task) bool { return !t.ShouldRun() })
	if len(tasks) == 0 {
		w.t.Fatalf("%s: no task runs", when)
	}

	for _, t := range tasks {
		if got := s.Machine.For(t); !got.Equal(state.TaskMachine{Closed: want, Approved: approved}) {
			w.t.Errorf("%s: a task has %+v, want closed %t with %q", when, got, want, approved)
		}
	}
}

func TestUnchangedDeployClosesTheMachine(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newUpgradedWorld(t, false)
		w.must(w.byHand("web", func(s *swarm.ServiceSpec) { s.Labels["team"] = "a" }))
		w.wantMachine("after a new label", machineOpen)

		w.deployAndSettle("web=app:1")
		w.wantMachine("after a deploy", machineClosed)
		if v := w.store.View(); len(v.Tasks()) != 1 {
			t.Errorf("got %d tasks, want only the first", len(v.Tasks()))
		}
	})
}

func TestFailedDeployOpensTheMachineAgain(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newUpgradedWorld(t, false)

		for _, services := range []string{"web=app:crash", "web=app:crash action=rollback"} {
			messages := w.deployAndSettle(services)
			w.wantMachine("after "+services, machineOpen)
			namesPort := strings.Contains(messages, "refused port 5432/tcp")
			if !namesPort || !strings.Contains(messages, egress.MachineLine) {
				t.Errorf("%s does not name the port and the line:\n%s", services, messages)
			}
		}

		w.deployAndSettle("web=app:1 host=host-gateway")
		w.wantMachine("with the line", machineClosed, "host host-gateway")
		w.deployAndSettle("web=app:crash")
		w.wantMachine("after a later undo", machineClosed, "host host-gateway")
	})
}

func TestOldTasksKeepTheirMachine(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newUpgradedWorld(t, false)
		first := w.store.View().Tasks()[0]
		rule := func() state.MachineRule { return w.store.View().ServiceByName("web").Machine }

		w.must(w.byHand("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }))
		if got := rule(); got.ClosedFrom != 0 {
			t.Errorf("a restart has recorded %+v", got)
		}

		w.must(w.byHand("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "app:2" }))
		v := w.store.View()
		command := &state.Task{SpecVersion: v.ServiceByName("web").OneOffRevision(v, state.Hook{}).SpecVersion}
		if got := rule(); got.For(first).Closed || !got.For(command).Closed {
			t.Errorf("%+v should close the machine for a one-off command, and not for the old task", got)
		}
	})
}

func TestNextMachineRule(t *testing.T) {
	service := func(list string) *state.Service {
		s := &state.Service{SpecVersion: 1}
		s.Spec.Labels = map[string]string{egress.Label: list}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
		return s
	}
	admin, deployer := Backend{}, Backend{scope: &state.Scope{}}
	deploys, undoes := Backend{action: &deploy.Action{}}, Backend{action: &deploy.Action{Undoes: true}}

	const a, b, both = "a.test", "b.test", "a.test,b.test"
	for name, c := range map[string]struct {
		by                       Backend
		had, approved, has, want string
	}{
		"an admin adds":               {by: admin, had: a, approved: a, has: both, want: both},
		"a deployer adds":             {by: deployer, had: a, approved: a, has: both, want: a},
		"a deployer adds again":       {by: deployer, had: a, approved: both, has: both, want: a},
		"an admin scales":             {by: admin, had: both, approved: a, has: both, want: a},
		"an admin deploys":            {by: deploys, had: both, approved: a, has: both, want: both},
		"an undo approves nothing":    {by: undoes, had: a, approved: a, has: both, want: a},
		"a removal can be taken back": {by: deployer, had: both, approved: both, has: b, want: both},
		"an earlier removal":          {by: admin, had: b, approved: both, has: b, want: b},
	} {
		old := service(c.had)
		old.Machine = state.MachineRule{ClosedFrom: state.ClosedForAll, Approved: strings.Split(c.approved, ",")}

		const rollback = false
		rule := c.by.nextMachineRule(service(c.has), old, rollback)
		if got := strings.Join(rule.Approved, ","); got != c.want {
			t.Errorf("%s: %q is approved, want %q", name, got, c.want)
		}
	}

	rule := deployer.nextMachineRule(service(both), service(a), false)
	if rule.ClosedFrom != state.ClosedForAll || !slices.Equal(rule.Approved, []string{a}) {
		t.Errorf("a deployer's entry for a service from 0.6 gives %+v, want it closed without that entry", rule)
	}
	if rule := deployer.newMachineRule(service(a)); rule.ClosedFrom == 0 || rule.Approved != nil {
		t.Errorf("a deployer's new service has %+v, want it closed without an entry", rule)
	}
}
