package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestFailingSites(t *testing.T) {
	for name, c := range map[string]struct {
		tasks            uint64
		requests, errors float64
		want             bool
	}{
		"wrong port":  {1, 0.2, 0.2, true},
		"some errors": {1, 10, 9, false},
		"idle":        {1, 0, 0, false},
		"scaled to 0": {0, 1, 1, false},
	} {
		found := Swarm{
			Services: []swarm.Service{
				{ID: "s", ServiceStatus: &swarm.ServiceStatus{RunningTasks: c.tasks, DesiredTasks: c.tasks}},
			},
			Stats: api.Stats{Sites: []api.SiteStats{
				{Route: "a.test", ServiceID: "s", Requests: 5},
				{Route: "b.test", ServiceID: "s", Requests: c.requests, Errors: c.errors},
			}},
		}.Problems(now)
		names := func(p Problem) bool { return strings.Contains(p.Text, "fails every request for b.test") }
		if slices.ContainsFunc(found, names) != c.want {
			t.Errorf("%s: got %q", name, lines(found))
		}
	}
}

func TestSiteProblemsNameTheCause(t *testing.T) {
	services := []swarm.Service{{ID: "s", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "shop"}}}}
	failing := func(route, cause string) api.SiteStats {
		return api.SiteStats{Route: route, ServiceID: "s", Requests: 1, Errors: 1, Cause: cause}
	}
	for want, sites := range map[string][]api.SiteStats{
		"a.test with a status of 500 or more: the service at its auth-url": {failing("a.test", api.CauseAuth)},
		"remove the option tls":        {failing("a.test", api.CauseHandshake)},
		"not only on localhost":        {failing("a.test", "of a later version")},
		"sites fail, including b.test": {failing("a.test", ""), failing("b.test", "")},
		"timeout of a.test: t has answered none": {
			{Route: "a.test", ServiceID: "s", HungTask: "t", Cause: api.CauseTimeout}, failing("b.test", ""),
		},
	} {
		found := failingSiteProblems(services, sites, nil, nil, now)
		if len(found) != 1 || !strings.Contains(found[0].Text, want) {
			t.Errorf("got %q, want %q", lines(found), want)
		}
	}
}

// TestClientsRaiseNoAlarm: only what does not depend on one client's behaviour is a warning or an error.
func TestClientsRaiseNoAlarm(t *testing.T) {
	const timeout, task = api.CauseTimeout, api.CauseTask
	for name, c := range map[string]struct {
		site api.SiteStats
		want string
	}{
		"abandoned requests":         {api.SiteStats{Abandoned: 1}, ""},
		"a task without timeouts":    {api.SiteStats{Abandoned: 1, HungTask: "t"}, ""},
		"a limit of the node":        {api.SiteStats{Errors: 1, Cause: api.CauseNode}, ""},
		"one client's errors":        {api.SiteStats{Errors: 1, Cause: task, OneClient: true}, Info},
		"one client's timeouts":      {api.SiteStats{Errors: 1, Cause: timeout, OneClient: true}, Info},
		"one client that is refused": {api.SiteStats{Errors: 1, OneClient: true}, Warning},
		"the node's probe fails, too": {
			api.SiteStats{Errors: 1, Cause: task, OneClient: true, FailsProbe: true}, Warning,
		},
		"the errors of several":        {api.SiteStats{Errors: 1, Cause: task}, Error},
		"a task that keeps timing out": {api.SiteStats{HungTask: "t", Cause: timeout}, Warning},
	} {
		c.site.Route, c.site.ServiceID, c.site.Requests = "a.test", "s", 1
		got := ""
		for _, p := range failingSiteProblems([]swarm.Service{{ID: "s"}}, []api.SiteStats{c.site}, nil, nil, now) {
			got += p.Severity
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Clients that wait for their database in a loop are refused until it listens.
func TestRefusalsOfANewTaskAreNoWarning(t *testing.T) {
	for age, want := range map[time.Duration]string{
		20 * time.Second: "info service db refuses connections from web, but has a task that has only just started",
		2 * time.Minute:  "warning service db refuses connections from web: check that it listens",
	} {
		db := task(1, swarm.TaskStateRunning, 5, "")
		db.Status.Timestamp = now.Add(-age)
		all := Swarm{
			Services: []swarm.Service{
				{ID: "s", Spec: swarm.ServiceSpec{Name: "db"}}, {ID: "w", Spec: swarm.ServiceSpec{Name: "web"}},
			},
			Tasks: []swarm.Task{db},
			Stats: api.Stats{Traffic: []api.Traffic{{From: "w", To: "s", Connections: 1, Refusals: 1}}},
		}

		_, public := Public(all, now)
		for _, got := range [][]string{lines(all.Problems(now)), lines(public)} {
			if len(got) != 1 || !strings.HasPrefix(got[0], want) {
				t.Errorf("after %v the problems are %q, want %q", age, got, want)
			}
		}
	}
}
