package dataplane

import (
	"net/netip"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestStoppingDependentReachesDrainingTask(t *testing.T) {
	addrs := func(addr string) map[string][]netip.Addr {
		return map[string][]netip.Addr{"net": {netip.MustParseAddr(addr)}}
	}
	for _, c := range []struct {
		name          string
		desired, is   swarm.TaskState
		anotherServes bool
		wantsNewFlows bool
	}{
		{name: "stopping", desired: swarm.TaskStateShutdown, is: swarm.TaskStateRunning, wantsNewFlows: true},
		{name: "running", desired: swarm.TaskStateRunning, is: swarm.TaskStateRunning},
		{name: "ended", desired: swarm.TaskStateShutdown, is: swarm.TaskStateShutdown},
		{name: "replaced", desired: swarm.TaskStateShutdown, is: swarm.TaskStateRunning, anotherServes: true},
	} {
		web := state.AssignedTask{Order: state.TaskOrder{Needs: []state.Condition{{Service: "db"}}}}
		web.Task.DesiredState, web.Task.Status.State = c.desired, c.is
		v := view{self: "n1", Assignments: state.Assignments{
			Tasks:    map[string]state.AssignedTask{"web": web},
			Networks: map[string]state.AssignedNetwork{"net": {ID: "net"}},
			Services: map[string]state.AssignedService{"s": {ID: "s", Name: "db", VIPs: addrs("10.0.0.2")}},
			Endpoints: map[string]state.Endpoint{"a": {
				TaskID: "a", ServiceID: "s", NodeID: "n1", Addrs: addrs("10.0.0.3"), State: state.EndpointDraining,
			}},
		}}
		if c.anotherServes {
			v.Endpoints["b"] = state.Endpoint{
				TaskID: "b", ServiceID: "s", NodeID: "n1", Addrs: addrs("10.0.0.4"), State: state.EndpointServing,
			}
		}

		backend := v.tables().Networks[0].VIPs[0].Backends[0]
		if backend.Draining == c.wantsNewFlows {
			t.Errorf("%s: the backend is %+v, want new flows: %t", c.name, backend, c.wantsNewFlows)
		}
	}
}
