package assign

import (
	"net/netip"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// TestEndpointState: the states of tasks that receive connections, for all modes of services.
func TestEndpointState(t *testing.T) {
	service, gone := &state.Service{}, &state.Service{PendingDelete: true}
	for _, tt := range []struct {
		desired, state swarm.TaskState
		service        *state.Service
		want           state.EndpointState
	}{
		{swarm.TaskStateRunning, swarm.TaskStatePending, service, ""},
		{swarm.TaskStateReady, swarm.TaskStateReady, service, state.EndpointUp},
		{swarm.TaskStateRunning, swarm.TaskStateStarting, service, state.EndpointUp},
		{swarm.TaskStateRunning, swarm.TaskStateRunning, service, state.EndpointServing},
		{swarm.TaskStateComplete, swarm.TaskStateRunning, service, state.EndpointServing}, // a job
		{swarm.TaskStateShutdown, swarm.TaskStateRunning, service, state.EndpointDraining},
		{swarm.TaskStateRemove, swarm.TaskStateRunning, service, state.EndpointDraining},
		{swarm.TaskStateRunning, swarm.TaskStateRunning, gone, state.EndpointDraining},
		{swarm.TaskStateRunning, swarm.TaskStateRunning, nil, state.EndpointDraining},
		{swarm.TaskStateComplete, swarm.TaskStateComplete, service, ""},
	} {
		got, ok := endpointState(&state.Task{ID: "t1", ServiceID: "web", DesiredState: tt.desired,
			Status: swarm.TaskStatus{State: tt.state}}, tt.service)
		if got != tt.want || ok != (tt.want != "") {
			t.Errorf("%s that is to be %s: %q, %v; want %q", tt.state, tt.desired, got, ok, tt.want)
		}
	}
}

// A share has the whole name and the aliases of a task without a service.
func TestSingleIsShared(t *testing.T) {
	task := &state.Task{ID: "one", ServiceID: "one", ServiceName: "shell", NodeID: "n1", Networks: []state.Attachment{
		{NetworkID: "net", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.4/24")}, Aliases: []string{"tool"}},
	}}
	b := &endpointBody{task: task, networks: []string{"net"}, state: state.EndpointServing}
	if e := b.share("net"); e.Name != "shell" || len(e.Aliases) != 1 || e.Aliases[0] != "tool" {
		t.Errorf("shared as %+v", e)
	}
}

// A one-off command that listens must not get the service's clients, and must not appear as the service.
func TestIsPeer(t *testing.T) {
	s := &state.Service{}
	s.Spec.Labels = map[string]string{state.LabelHabits: "names,peers"}
	for _, tt := range []struct {
		name    string
		task    state.Task
		service *state.Service
		want    bool
	}{
		{"a replica", state.Task{}, s, true},
		{"a hook", state.Task{Hook: true}, s, false},
		{"a one-off command", state.Task{OneOff: true}, s, false},
		{"without the habit", state.Task{}, &state.Service{}, false},
		{"without a service", state.Task{}, nil, false},
	} {
		if got := isPeer(&tt.task, tt.service); got != tt.want {
			t.Errorf("%s: %t", tt.name, got)
		}
	}
}
