package deploy

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func specAt(name, addr string) (spec swarm.ServiceSpec) {
	spec.Name, spec.Labels = name, map[string]string{state.LabelFixedAddresses: addr}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64)}
	return spec
}

// A renamed service asks for the address that it has under its old name.
func TestPlanFreesAFixedAddress(t *testing.T) {
	sw := &Swarm{Services: map[string]*Service{"old": {Service: swarm.Service{Spec: specAt("old", "10.9.0.53")}}}}
	renaming := func() *state.Deploy {
		return &state.Deploy{
			Safe: true, Services: []state.DeployedService{{Spec: specAt("new", "10.9.0.53")}},
			Run: &state.DeployRun{Listed: []state.ListedService{{Name: "new"}}},
		}
	}

	if err := Plan(renaming(), sw); err == nil || !strings.Contains(err.Error(), "--prune") {
		t.Errorf("without pruning: got %v, want a refusal that names --prune", err)
	}

	d := renaming()
	d.Run.Prune = true
	if err := Plan(d, sw); err != nil || d.Run.Steps[0].Do != Remove {
		t.Errorf("with pruning: got the steps %+v and %v, want the removal first", d.Run.Steps, err)
	}
}

func TestDeployWaitsForAFixedAddress(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		vip          string
		waited       time.Duration
		ready, fails bool
	}{
		"it has it":      {vip: "10.9.0.53/24", waited: time.Hour, ready: true},
		"it has another": {vip: "10.9.0.2/24"},
		"for too long":   {vip: "10.9.0.2/24", waited: time.Hour, fails: true},
	} {
		s := &Service{Spec: specAt("dns", "10.9.0.53")}
		s.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{Addr: tt.vip}}
		d := &state.Deploy{Run: &state.DeployRun{Began: now.Add(-tt.waited)}}

		v := newRun(d, nil, &Swarm{Now: now}).judge(s)
		if v.ready != tt.ready || (v.failure != nil) != tt.fails {
			t.Errorf("%s: got ready %t and failure %v, want %t and %t", name, v.ready, v.failure, tt.ready, tt.fails)
		}
	}
}
