package dataplane

import (
	"net/netip"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestGatesFollowTheAssignments(t *testing.T) {
	own := netip.MustParseAddr("10.0.1.2")
	for phase, isOpen := range map[state.SleepPhase]bool{
		"": true, state.SleepClosing: false, state.SleepAsleep: false, state.SleepWaking: false,
	} {
		r := newRecorded()
		r.Assign(state.Assignments{}, func() {})
		r.Assign(state.Assignments{
			Services: map[string]state.AssignedService{
				"web": {
					ID: "web", Stack: "blog", Sleep: &state.AssignedSleep{After: time.Hour, Phase: phase},
					Ports: []swarm.PortConfig{{PublishedPort: 8080, TargetPort: 80}},
				},
				"run": {ID: "run", Stack: "blog"},
			},
			Endpoints: map[string]state.Endpoint{"r1": {ServiceID: "run", Addrs: map[string][]netip.Addr{"a": {own}}}},
			Tasks:     map[string]state.AssignedTask{"w1": {Task: state.Task{ServiceID: "web"}}},
		}, func() {})

		if port := r.tables.Ports[0]; port.ServiceID != "web" || port.Waits == isOpen {
			t.Errorf("phase %q: the port is %+v", phase, port)
		}
		if r.Gates.Of("web", own) != nil || r.Gates.Of("run", netip.Addr{}) != nil {
			t.Errorf("phase %q: the stack's own task, or a service that never sleeps, has a gate", phase)
		}

		r.UseTask("w1")
		usage, _ := r.Gates.Usage()
		if cause, isUsed := usage["web"]; !isUsed || cause != "" {
			t.Errorf("phase %q: a command in a task gives the usage %q", phase, usage)
		}
		if got := r.Gates.Of("web", netip.Addr{}).Enter(nil); got != isOpen {
			t.Errorf("phase %q: the gate is open: %v", phase, got)
		}
	}
}

func TestOnlyCallersWaitForTheirOwnStack(t *testing.T) {
	web, worker := netip.MustParseAddr("10.0.1.2"), netip.MustParseAddr("10.0.1.3")
	r := newRecorded()
	r.Assign(state.Assignments{
		Services: map[string]state.AssignedService{
			"db": {
				ID: "db", Stack: "blog",
				Sleep: &state.AssignedSleep{Phase: state.SleepWaking, Callers: []string{"web"}},
			},
			"web": {ID: "web", Stack: "blog"}, "worker": {ID: "worker", Stack: "blog"},
		},
		Endpoints: map[string]state.Endpoint{
			"w1": {ServiceID: "web", Addrs: map[string][]netip.Addr{"a": {web}}},
			"w2": {ServiceID: "worker", Addrs: map[string][]netip.Addr{"a": {worker}}},
		},
	}, func() {})

	if r.Gates.Of("db", web).IsOpen() {
		t.Error("a caller passes")
	}
	if !r.Gates.Of("db", worker).IsOpen() {
		t.Error("a task that is no caller waits")
	}
}
