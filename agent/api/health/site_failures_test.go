package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestSiteFailures(t *testing.T) {
	type stats = api.SiteStats
	type failures = api.RecentFailures
	for name, c := range map[string]struct {
		running, replicas uint64
		starting          bool
		site              stats
		severity, text    string
	}{
		"occasional errors": {
			running: 1, replicas: 1, site: stats{GatewayErrors: failures{Count: 3, Cause: api.CauseNoAnswer}},
			severity: Warning, text: "3 requests for a.test with status 502 or 504 in the last hour: a task has closed",
		},
		"occasional errors of one client": {
			running: 1, replicas: 1, severity: Info, text: "all from one client",
			site: stats{GatewayErrors: failures{Count: 3, Cause: api.CauseTimeout, OneClient: true}},
		},
		"occasional refusals of one client": {
			running: 1, replicas: 1, severity: Warning, text: "restarts or is overloaded",
			site: stats{GatewayErrors: failures{Count: 3, Cause: api.CauseRefused, OneClient: true}},
		},
		"too few errors":         {running: 1, replicas: 1, site: stats{GatewayErrors: failures{Count: 2}}},
		"errors that have ended": {running: 1, replicas: 1, site: stats{GatewayErrors: failures{Count: 9, Age: 601}}},
		"requests before the first task": {
			running: 1, replicas: 1, site: stats{Requests: 1, Errors: 1, Cause: api.CauseNoTask},
			severity: Info, text: "had no task for a.test yet",
		},
		"requests before the task listens": {
			running: 1, replicas: 1, site: stats{Requests: 1, Errors: 1, Cause: api.CauseStarting},
			severity: Info, text: "only just started",
		},
		"a node that is still away": {
			running: 1, replicas: 1, severity: Warning, text: "the task's node is up",
			site: stats{Requests: 1, Errors: 1, Cause: api.CauseUnreachable, OneClient: true},
		},
		"every request of several clients": {
			running: 1, replicas: 1, site: stats{Requests: 1, Errors: 1, Cause: api.CauseTask},
			severity: Error, text: "fails every request",
		},
		"no task": {
			replicas: 1, site: stats{NeedsTask: true, WithoutTask: failures{Count: 7}},
			severity: Error, text: "no running task, so a.test answers with status 503 (7 times",
		},
		"no task yet":                   {replicas: 1, starting: true, site: stats{NeedsTask: true}},
		"a stopped stack or a redirect": {replicas: 1, site: stats{WithoutTask: failures{Count: 7}}},
		"scaled to 0":                   {site: stats{NeedsTask: true}},
		"scaled to 0, with visitors": {
			site: stats{NeedsTask: true, WithoutTask: failures{Count: 1}}, severity: Info, text: "is scaled to 0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.site.Route, c.site.ServiceID = "a.test", "s"
			status := swarm.ServiceStatus{RunningTasks: c.running, DesiredTasks: c.replicas}
			all := Swarm{
				Services: []swarm.Service{{ID: "s", ServiceStatus: &status}},
				Stats:    api.Stats{Sites: []stats{c.site}},
			}
			all.Services[0].Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &c.replicas}
			if c.starting {
				all.Tasks = []swarm.Task{{
					ServiceID: "s", CreatedAt: now, DesiredState: swarm.TaskStateRunning,
					Status: swarm.TaskStatus{State: swarm.TaskStatePreparing},
				}}
			}
			_, public := Public(all, now)
			for _, found := range [][]Problem{all.Problems(now), public} {
				var got Problem
				if i := slices.IndexFunc(found, func(p Problem) bool { return p.Topic == "sites" }); i >= 0 {
					got = found[i]
				}
				if got.Severity != c.severity || !strings.Contains(got.Text, c.text) {
					t.Errorf("got %q, want %s %q", lines(found), c.severity, c.text)
				}
			}
		})
	}
}

func TestSiteWithoutTask(t *testing.T) {
	starting := func(age time.Duration, message reason.Message) swarm.Task {
		t := swarm.Task{ServiceID: "s", Slot: 1, NodeID: "n", DesiredState: swarm.TaskStateRunning}
		t.CreatedAt, t.Labels = now.Add(-age), reason.Labeled(nil, message)
		t.Status = swarm.TaskStatus{State: swarm.TaskStateStarting, Message: message.String()}
		return t
	}
	ended := func(to swarm.TaskState, ago time.Duration) swarm.Task {
		t := swarm.Task{ServiceID: "s", Slot: 1, NodeID: "n", DesiredState: swarm.TaskStateShutdown,
			CreatedAt: now.Add(-24 * time.Hour),
			Status:    swarm.TaskStatus{State: to, Timestamp: now.Add(-ago), ContainerStatus: &swarm.ContainerStatus{}}}
		return t
	}
	busy := reason.Public("does not answer GET a.test/ on port 80: 503").As(reason.NotServing)
	unhealthy := reason.Public("is not healthy yet").As(reason.NotHealthyYet)
	held := starting(time.Second, reason.Message{})
	held.DesiredState, held.Status.State = swarm.TaskStateReady, swarm.TaskStateReady
	const stopped, second = swarm.TaskStateShutdown, time.Second
	const down, taskless = "so its site a.test is down: a new one ", "a.test answers with status 503"
	for name, c := range map[string]struct {
		tasks []swarm.Task
		want  string
	}{
		"a stop-first update":     {[]swarm.Task{ended(stopped, 5*second), starting(time.Hour, busy)}, ""},
		"one that takes too long": {[]swarm.Task{ended(stopped, 40*second), starting(45*second, busy)}, down + "does"},
		"a first start":           {[]swarm.Task{starting(2*time.Minute, unhealthy)}, ""},
		"one that never ends":     {[]swarm.Task{starting(6*time.Minute, unhealthy)}, down + "is not healthy"},
		"a start after a stop":    {[]swarm.Task{ended(stopped, time.Hour), starting(40*second, unhealthy)}, ""},
		"a crash":                 {[]swarm.Task{ended(swarm.TaskStateFailed, second), held}, taskless},
		"an exit with code 0":     {[]swarm.Task{ended(swarm.TaskStateComplete, second), held}, taskless},
	} {
		all := Swarm{
			Services: []swarm.Service{{ID: "s", ServiceStatus: &swarm.ServiceStatus{DesiredTasks: 1}}}, Tasks: c.tasks,
			Stats: api.Stats{Sites: []api.SiteStats{{Route: "a.test", ServiceID: "s", NeedsTask: true}}},
		}
		_, public := Public(all, now)
		for _, found := range [][]Problem{all.Problems(now), public} {
			i := slices.IndexFunc(found, func(p Problem) bool { return p.Topic == "sites" })
			isRight := i < 0
			if c.want != "" {
				isRight = i >= 0 && found[i].Severity == Error && strings.Contains(found[i].Text, c.want)
			}
			if !isRight {
				t.Errorf("%s: got %q, want %q", name, lines(found), c.want)
			}
		}
	}
}
