package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// TestDeployResumes: a service whose spec is unchanged gets an update only if its last one is paused.
func TestDeployResumes(t *testing.T) {
	for update, want := range map[swarm.UpdateState]string{
		swarm.UpdateStatePaused:         "update: its paused update is resumed",
		swarm.UpdateStateRollbackPaused: "update: its paused rollback is resumed",
		swarm.UpdateStateUpdating:       "keep: ",
		swarm.UpdateStateCompleted:      "keep: ",
	} {
		spec := swarm.ServiceSpec{
			Name:         "web",
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}},
		}
		stack := &compose.Stack{Services: []compose.Service{{Spec: spec}}}
		plan := newPlan(&command.Program{}, nil, stack, &Options{})
		plan.have = &stackState{services: map[string]swarm.Service{
			"web": {Spec: spec, UpdateStatus: &swarm.UpdateStatus{State: update}},
		}}
		if err := plan.orderServices(t.Context()); err != nil {
			t.Fatal(err)
		}
		if step := plan.steps[0]; step.do+": "+step.why != want || (step.change == nil) != (step.do == doKeep) {
			t.Errorf("%s: %s: %s", update, step.do, step.why)
		}
	}
}

// Sites are probed unless the files opt out, whatever the stack's last deploy was.
func TestWhoIsProbed(t *testing.T) {
	const site = "a: {image: a, x-web: 'a.test:80'}"
	const probed = "a: {image: a, x-web: 'a.test:80', deploy: {labels: {meshswarm.update.probe: 'true'}}}"
	for _, c := range []struct {
		what, files, running string
		safe                 bool
		asked                *bool
		want                 string
	}{
		{what: "a safe stack", files: site, running: site, safe: true, want: "true"},
		{what: "a new service of an older stack", files: site, running: "b: {image: b}", want: "true"},
		{what: "an existing service", files: site, running: site, want: "true"},
		{what: "one that was created with probes", files: site, running: probed, want: "true"},
		{what: "opted out", files: site, running: probed, asked: new(false)},
		{what: "its own label", files: strings.Replace(probed, "true", "false", 1), safe: true, want: "false"},
		{what: "no site", files: "a: {image: a}", safe: true},
	} {
		plan := planOver(t, loadServices(t, c.files), c.running)
		plan.stack.SafeDeploys = c.asked
		if c.running != "" {
			plan.history = []state.Deploy{{Safe: c.safe}}
		}
		plan.decideDefaults()
		plan.applyDefaults()
		spec := &plan.stack.Services[0].Spec
		if got := spec.Labels[state.LabelProbe]; got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}
