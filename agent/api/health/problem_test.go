package health

import (
	"fmt"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state/reason"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// lines returns a line for each problem, and another for a problem without a code, which no test expects.
func lines(found []Problem) (out []string) {
	for _, p := range found {
		if p.Code == "" && p.Severity != "" {
			out = append(out, "the next problem has no code")
		}
		out = append(out, fmt.Sprintf("%s %s %s %s | %s", p.Severity, p.Kind, p.Name, p.Text, p.Command))
	}
	return out
}

func node(name string, state swarm.NodeState, message string) swarm.Node {
	n := swarm.Node{ID: "id1", Status: swarm.NodeStatus{State: state, Message: message}}
	n.Description.Hostname = name
	return n
}

func manager(name string, r swarm.Reachability) swarm.Node {
	n := node(name, swarm.NodeStateReady, "")
	n.ManagerStatus = &swarm.ManagerStatus{Reachability: r}
	return n
}

func TestNodes(t *testing.T) {
	const up, away = swarm.ReachabilityReachable, swarm.ReachabilityUnreachable
	drained := node("a", swarm.NodeStateReady, "")
	drained.Spec.Availability = swarm.NodeAvailabilityDrain
	for name, tc := range map[string]struct {
		nodes []swarm.Node
		want  []string
	}{
		"one manager":    {[]swarm.Node{manager("m1", up), node("w", swarm.NodeStateReady, "")}, nil},
		"three managers": {[]swarm.Node{manager("m1", up), manager("m2", up), manager("m3", up)}, nil},
		"two managers": {[]swarm.Node{manager("m1", up), manager("m2", up)}, []string{
			"warning swarm  has 2 managers, and loses its quorum if either fails: promote a third, or demote one | " +
				"meshswarm node ls --filter role=manager"}},
		"one of three is away": {[]swarm.Node{manager("m1", up), manager("m2", away), manager("m3", up)}, []string{
			"error node m2 is a manager that the leader cannot reach | meshswarm node logs m2",
			"warning swarm  has only 2 of 3 managers available, and loses its quorum if one more fails | meshswarm " +
				"node " +
				"ls --filter role=manager"}},
		"one of five is away": {
			[]swarm.Node{manager("m1", up), manager("m2", away), manager("m3", up), manager("m4", up),
				manager("m5", up)},
			[]string{"error node m2 is a manager that the leader cannot reach | meshswarm node logs m2"}},
		"the worst first, then by name": {
			[]swarm.Node{drained, node("b", swarm.NodeStateReady, "disk full"), node("n10", swarm.NodeStateDown, ""),
				node("n2", swarm.NodeStateDisconnected, "no engine")},
			[]string{
				"error node n2 cannot run tasks: no engine | meshswarm node logs n2",
				"error node n10 is down | meshswarm node inspect --pretty n10",
				"warning node b accepts no new tasks: disk full | meshswarm node inspect --pretty b",
				"info node a is drained, and runs no tasks | meshswarm node inspect --pretty a"}},
		"two with one name": {[]swarm.Node{node("a", swarm.NodeStateDown, ""), node("a", swarm.NodeStateReady, "")},
			[]string{"error node a is down | meshswarm node inspect --pretty id1"}},
		"what a node reports stays text": {
			[]swarm.Node{node("x; reboot", swarm.NodeStateDown, "a\x1b[2J\nb\u202e")},
			[]string{"error node x; reboot is down: a [2J b | meshswarm node inspect --pretty id1"}},
	} {
		if diff := cmp.Diff(tc.want, lines(problemsOf(tc.nodes, nil, nil, api.Stats{}, now))); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// task was created some minutes ago, and has had its state since then.
func task(slot int, state swarm.TaskState, minutes time.Duration, err string) swarm.Task {
	at := now.Add(-minutes * time.Minute)
	t := swarm.Task{ServiceID: "s", Slot: slot, NodeID: "n", DesiredState: swarm.TaskStateRunning,
		CreatedAt: at, Status: swarm.TaskStatus{State: state, Timestamp: at, Err: err}}
	if state == swarm.TaskStateFailed {
		t.DesiredState, t.Status.ContainerStatus = swarm.TaskStateShutdown, &swarm.ContainerStatus{ExitCode: 1}
	}
	return t
}

func TestServices(t *testing.T) {
	const running, failed = swarm.TaskStateRunning, swarm.TaskStateFailed
	const ps, logs = " | meshswarm service ps --no-trunc web", " | meshswarm service logs --tail 50 web"
	away := task(1, swarm.TaskStateAssigned, 30, "unreachable: node a is down")
	away.Status.Message = "unreachable"
	queued := task(1, swarm.TaskStatePreparing, 6, "")
	queued.Status.Message = "waits for its turn"
	queued.Labels = reason.Labeled(nil, reason.Public(queued.Status.Message).As(reason.Queued))
	for name, tc := range map[string]struct {
		desired uint64
		tasks   []swarm.Task
		update  swarm.UpdateState
		want    string
	}{
		"all run":     {1, []swarm.Task{task(1, running, 1, "")}, swarm.UpdateStateCompleted, ""},
		"scaled to 0": {0, []swarm.Task{task(1, failed, 1, "exit 1")}, "", ""},
		"has done its work": {1, []swarm.Task{task(1, failed, 30, "x"), task(1, swarm.TaskStateComplete, 20, "")},
			"", ""},
		"failed long ago": {1, []swarm.Task{task(1, failed, 30, "exit 1"), task(1, running, 29, "")}, "", ""},
		"failed and replaced": {1,
			[]swarm.Task{task(1, failed, 2, "exit 2"), task(1, failed, 3, "exit 1"), task(1, running, 1, "")}, "",
			"warning service web runs 1 of 1 tasks, but 2 tasks have failed in the last 10 minutes: exit 2" + logs},
		"keeps failing": {2,
			[]swarm.Task{task(1, running, 9, ""), task(2, failed, 1, "exit 1"), task(2, swarm.TaskStateReady, 0, "")},
			"", "error service web runs 1 of 2 tasks: exit 1" + logs},
		"given up long ago": {1, []swarm.Task{task(1, failed, 600, "task: exit 1")}, "",
			"error service web runs 0 of 1 tasks: exit 1" + logs},
		"no image": {1, []swarm.Task{task(1, swarm.TaskStateRejected, 1, "No such image")}, "",
			"error service web runs 0 of 1 tasks: No such image" + ps},
		"no node": {1, []swarm.Task{task(1, swarm.TaskStatePending, 1, "no suitable node")}, "",
			"error service web runs 0 of 1 tasks: no suitable node | meshswarm service explain web"},
		"scaled up after an old failure": {2,
			[]swarm.Task{task(1, failed, 30, "x"), task(1, running, 29, ""), task(2, swarm.TaskStateStarting, 0, "")},
			"", "info service web runs 1 of 2 tasks: the others are starting" + ps},
		"slow": {1, []swarm.Task{task(1, swarm.TaskStatePreparing, 6, "")}, "",
			"warning service web runs 0 of 1 tasks: one has been preparing for more than 5 minutes" + ps},
		"queued": {1, []swarm.Task{queued}, "", "info service web runs 0 of 1 tasks: the others are starting" + ps},
		"unreachable": {1, []swarm.Task{away}, "",
			"error service web runs 0 of 1 tasks: one is unreachable: node a is down" + ps},
		"away":    {0, []swarm.Task{away}, "", ""},
		"no task": {1, nil, "", "warning service web runs 0 of 1 tasks | meshswarm service explain web"},
		"update paused": {1, []swarm.Task{task(1, running, 1, "")}, swarm.UpdateStatePaused,
			"error service web has stopped in the middle of an update: why" + ps},
		"updating": {1, []swarm.Task{task(1, running, 1, "")}, swarm.UpdateStateUpdating,
			"info service web is being updated" + ps},
	} {
		s := swarm.Service{ID: "s", ServiceStatus: &swarm.ServiceStatus{DesiredTasks: tc.desired},
			UpdateStatus: &swarm.UpdateStatus{State: tc.update, Message: "why"}}
		s.Spec.Name = "web"
		for _, t := range tc.tasks {
			switch t.Status.State {
			case running:
				s.ServiceStatus.RunningTasks++
			case swarm.TaskStateComplete:
				s.ServiceStatus.CompletedTasks++
			}
		}
		var want []string
		if tc.want != "" {
			want = []string{tc.want}
		}
		found := problemsOf(nil, []swarm.Service{s}, tc.tasks, api.Stats{}, now)
		if diff := cmp.Diff(want, lines(found)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestFigures(t *testing.T) {
	var services []swarm.Service
	for _, name := range []string{"a", "b", "c", "db", "off"} {
		s := swarm.Service{ID: name + "-id", ServiceStatus: &swarm.ServiceStatus{RunningTasks: 1, DesiredTasks: 1}}
		s.Spec.Name = name
		if name == "off" {
			s.ServiceStatus = &swarm.ServiceStatus{}
		}
		services = append(services, s)
	}
	pair := func(from, to string, refusals float64) api.Traffic {
		return api.Traffic{From: from, To: to, Connections: 100, Refusals: refusals}
	}
	const advice = ": check that it listens on the port that they use | meshswarm service logs --tail 50 db"
	for want, stats := range map[string]api.Stats{
		"[]": {Traffic: []api.Traffic{
			pair("a-id", "db-id", 5), pair("a-id", "off-id", 100), pair("gone", "db-id", 100), {To: "db-id"},
		}},
		"[warning service db refuses connections from a, its published ports" + advice + "]": {
			Traffic: []api.Traffic{pair("", "db-id", 6), pair("a-id", "db-id", 100), pair("b-id", "db-id", 0)},
		},
		"[warning service db refuses connections from a, b, c and others" + advice + "]": {Traffic: []api.Traffic{
			pair("db-id", "db-id", 9), pair("c-id", "db-id", 9), pair("b-id", "db-id", 9), pair("a-id", "db-id", 9),
		}},
		"[warning swarm  cannot collect metrics on this manager: in use | meshswarm node logs " +
			"self]": {MetricsError: "in use"},
	} {
		if got := fmt.Sprint(lines(problemsOf(nil, services, nil, stats, now))); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// problemsOf returns the problems of a Swarm that has only these parts.
func problemsOf(
	nodes []swarm.Node, services []swarm.Service, tasks []swarm.Task, stats api.Stats, now time.Time,
) []Problem {
	return Swarm{Nodes: nodes, Services: services, Tasks: tasks, Stats: stats}.Problems(now)
}
