package control

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// After the stop of its stack, a task's readiness has all ports of its predecessor. Its node reports only those of
// sites and published ports.
func TestWarnsOnlyAboutPublishedPorts(t *testing.T) {
	const refuses = "a task does not listen on port 80, although the one before it did: its published port refuses " +
		"clients"
	tcp := []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080}}
	udp := []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080, Protocol: swarm.PortConfigProtocolUDP}}
	for _, c := range []struct {
		name             string
		published        []swarm.PortConfig
		awaited, listens []uint16
		want             string
	}{
		{"an internal port", nil, []uint16{6379}, nil, ""},
		{"an internal port beside a published one", tcp, []uint16{6379, 80}, []uint16{80}, ""},
		{"an internal port that is published for UDP", udp, []uint16{80}, nil, ""},
		{"a published port that is closed", tcp, []uint16{6379, 80}, nil, refuses},
		{"a published port that was never open", tcp, []uint16{6379}, nil, ""},
	} {
		revision := &state.Revision{ServiceID: "s", SpecVersion: 1, Endpoint: &swarm.EndpointSpec{Ports: c.published}}
		task := &state.Task{
			ID: "t", ServiceID: "s", SpecVersion: 1, Slot: 1, DesiredState: swarm.TaskStateRunning,
			Readiness: &state.Readiness{Published: c.awaited},
			Status: swarm.TaskStatus{
				State: swarm.TaskStateRunning, PortStatus: state.Observed{Listens: c.listens}.PortStatus(),
			},
		}
		v := viewOf(t, &state.Service{ID: "s", SpecVersion: 1}, revision, task)

		if got := newTaskView(v).task(v.Task("t")).Status.Err; got != c.want {
			t.Errorf("%s: the task's error is %q, want %q", c.name, got, c.want)
		}
	}
}
