package health

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state/devices"
)

func TestDeviceProblems(t *testing.T) {
	runs, waits := task(1, swarm.TaskStateRunning, 30, ""), task(1, swarm.TaskStatePending, 1, "device not available")
	waits.DesiredState = swarm.TaskStateReady
	leftOut := devices.Problem{Entry: "/dev/a:/dev/b", Why: "no node has it", LeftOut: true}
	awaited := devices.Problem{Entry: "/dev/a:/dev/b", Why: "join dialout"}
	for name, c := range map[string]struct {
		label   string
		problem devices.Problem
		running uint64
		tasks   []swarm.Task
		want    string
	}{
		"left out": {"", leftOut, 1, []swarm.Task{runs},
			"warning service web runs without /dev/a, because no node has it | meshswarm service explain web"},
		"added by hand since": {leftOut.Entry, leftOut, 1, []swarm.Task{runs}, ""},
		"the first task waits": {awaited.Entry, awaited, 0, []swarm.Task{waits},
			"error service web runs 0 of 1 tasks: device not available; at the last deploy, join dialout"},
		"an update waits": {awaited.Entry, awaited, 1, []swarm.Task{runs, waits},
			"warning service web runs 1 of 1 tasks, and a new one cannot start: device not available; at the last " +
				"deploy, join dialout | meshswarm service explain web"},
		"the wait is over": {awaited.Entry, awaited, 1, []swarm.Task{runs}, ""},
	} {
		s := swarm.Service{ID: "s", ServiceStatus: &swarm.ServiceStatus{RunningTasks: c.running, DesiredTasks: 1}}
		s.Spec.Name, s.Spec.Labels = "web", map[string]string{devices.Label: c.label}
		devices.SetProblems(s.Spec.Labels, []devices.Problem{c.problem})
		got := strings.Join(lines(problemsOf(nil, []swarm.Service{s}, c.tasks, api.Stats{}, now)), "\n")
		if !strings.HasPrefix(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s:\ngot  %s\nwant %s", name, got, c.want)
		}
	}
}
