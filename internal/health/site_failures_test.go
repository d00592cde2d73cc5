package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

func TestSiteFailures(t *testing.T) {
	type stats = ownapi.SiteStats
	type failures = ownapi.RecentFailures
	for name, c := range map[string]struct {
		running, replicas uint64
		starting          bool
		site              stats
		severity, text    string
	}{
		"occasional errors": {
			running: 1, replicas: 1, site: stats{GatewayErrors: failures{Count: 3, Cause: ownapi.CauseNoAnswer}},
			severity: Warning, text: "3 requests for a.test with status 502 or 504 in the last hour: a task has closed",
		},
		"occasional errors of one client": {
			running: 1, replicas: 1, severity: Info, text: "all from one client",
			site: stats{GatewayErrors: failures{Count: 3, Cause: ownapi.CauseTimeout, OneClient: true}},
		},
		"occasional refusals of one client": {
			running: 1, replicas: 1, severity: Warning, text: "restarts or is overloaded",
			site: stats{GatewayErrors: failures{Count: 3, Cause: ownapi.CauseRefused, OneClient: true}},
		},
		"too few errors":         {running: 1, replicas: 1, site: stats{GatewayErrors: failures{Count: 2}}},
		"errors that have ended": {running: 1, replicas: 1, site: stats{GatewayErrors: failures{Count: 9, Age: 601}}},
		"requests before the first task": {
			running: 1, replicas: 1, site: stats{Requests: 1, Errors: 1, Cause: ownapi.CauseNoTask},
			severity: Info, text: "had no task for a.test yet",
		},
		"requests before the task listens": {
			running: 1, replicas: 1, site: stats{Requests: 1, Errors: 1, Cause: ownapi.CauseStarting},
			severity: Info, text: "only just started",
		},
		"a node that is still away": {
			running: 1, replicas: 1, site: stats{Requests: 1, Errors: 1, Cause: ownapi.CauseUnreachable},
			severity: Warning, text: "the task's node is up",
		},
		"no task": {
			replicas: 1, site: stats{NeedsTask: true, WithoutTask: failures{Count: 7}},
			severity: Warning, text: "no running task, so a.test answers with status 503 (7 times",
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
				Stats:    ownapi.Stats{Sites: []stats{c.site}},
			}
			all.Services[0].Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &c.replicas}
			if c.starting {
				all.Tasks = []swarm.Task{{
					ServiceID: "s", Meta: swarm.Meta{CreatedAt: now}, DesiredState: swarm.TaskStateRunning,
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
