package executor

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// exitedEngine answers for a container that has exited with code 0, and for its sandbox.
type exitedEngine struct {
	check  *container.HealthConfig
	health *container.Health
	name   string // of the container
}

func (e *exitedEngine) RoundTrip(r *http.Request) (*http.Response, error) {
	labels := map[string]string{state.LabelSwarm: "s", state.LabelNode: "n", state.LabelTask: "t"}
	st := &container.State{Status: container.StateExited, Health: e.health}
	if isSandbox := !strings.HasSuffix(r.URL.Path, "/"+e.name+"/json"); isSandbox {
		labels[state.LabelSandbox] = "t"
		st = &container.State{Status: container.StateRunning, Running: true}
	}

	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(container.InspectResponse{
		ContainerJSONBase: &container.ContainerJSONBase{ID: "c", State: st},
		Config:            &container.Config{Labels: labels, Healthcheck: e.check},
	})
	return w.Result(), err
}

func TestExitBeforeTheCheckHasPassed(t *testing.T) {
	type task = state.AssignedTask
	check := &container.HealthConfig{Test: []string{"CMD", "ping"}}
	builtin := exitedEngine{check: check}
	dockerWith := func(code int) exitedEngine {
		log := []*container.HealthcheckResult{{ExitCode: code}}
		return exitedEngine{check: check, health: &container.Health{Status: container.Unhealthy, Log: log}}
	}

	plain := func(*task) {}
	policy := func(c swarm.RestartPolicyCondition) func(*task) {
		return func(at *task) { at.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: c} }
	}
	mayFinish := func(at *task) { at.ServiceLabels = map[string]string{state.LabelMayFinish: "true"} }

	for name, c := range map[string]struct {
		engine exitedEngine
		change func(*task)
		fails  bool
	}{
		"a broker":             {builtin, policy("any"), true},
		"a broker on Docker":   {dockerWith(1), plain, true},
		"it has passed":        {dockerWith(0), plain, false},
		"no check":             {exitedEngine{}, plain, false},
		"a disabled check":     {exitedEngine{check: &container.HealthConfig{Test: []string{"NONE"}}}, plain, false},
		"restart: on-failure":  {builtin, policy("on-failure"), false},
		"restart: no":          {builtin, policy("none"), false},
		"a job":                {builtin, func(at *task) { at.Task.Iteration = 1 }, false},
		"a hook":               {builtin, func(at *task) { at.Task.Hook = true }, false},
		"an inherited check":   {builtin, mayFinish, false},
		"a server's successor": {builtin, func(at *task) { mayFinish(at); at.Task.Served = true }, true},
		"a check in the files": {builtin, func(at *task) {
			mayFinish(at)
			at.Spec.ContainerSpec.Healthcheck = check
		}, false},
	} {
		api, err := client.NewClientWithOpts(client.WithHTTPClient(&http.Client{Transport: &c.engine}))
		if err != nil {
			t.Fatal(err)
		}
		var at task
		at.Task.ID = "t"
		at.Spec.ContainerSpec = &swarm.ContainerSpec{}
		c.change(&at)

		ctl := assemble(Config{Client: api, NodeID: "n", SwarmID: "s"}).controller(at)
		c.engine.name = ctl.name
		_, err = ctl.started(t.Context())
		if (err != nil) != c.fails || (c.fails && reason.FromError(err).Code != reason.ExitedEarly) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
