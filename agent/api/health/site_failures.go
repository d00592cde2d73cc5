package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// occasionalFrom is the number of gateway errors within api.FailureWindow that counts as a problem.
const occasionalFrom = 3

// updateGap is how long a site may be without a task in a stop-first update before it counts as down.
const updateGap = 30 * time.Second

// occasionalHints explain gateway errors of a site that otherwise works. siteHints has the other causes.
var occasionalHints = map[string]string{
	api.CauseRefused: "a task has refused connections: check whether its server restarts or is overloaded",
	api.CauseNoAnswer: "a task has closed the connection without a response: look for crashes and for workers " +
		"that time out in its logs",
	api.CauseTimeout: "a task has taken longer than the site's timeout: speed up those pages, or raise the timeout",
	api.CauseTask:    "a task has answered with that error itself: check the service that it forwards to",
}

// failedRequests returns the command that lists the failed requests of a service.
func failedRequests(s swarm.Service) string {
	return "meshswarm web logs --status 5xx --since 1h " + s.Spec.Name
}

func isRecent(f api.RecentFailures) bool { return f.Count > 0 && f.Age < recent.Seconds() }

// dependsOnRequest reports whether a client's choice of request can produce errors with this cause.
func dependsOnRequest(cause string) bool {
	return cause != "" && cause != api.CauseRefused && cause != api.CauseUnreachable
}

// occasionalProblem is about the site of a service that has had the most gateway errors. The problem has no severity
// if there are too few, or if they have ended.
func occasionalProblem(s swarm.Service, sites []api.SiteStats) Problem {
	var worst api.SiteStats
	for _, site := range sites {
		if isRecent(site.GatewayErrors) && site.GatewayErrors.Count > worst.GatewayErrors.Count {
			worst = site
		}
	}
	failures := worst.GatewayErrors
	if failures.Count < occasionalFrom {
		return Problem{}
	}
	// The counts are in the nodes' memory, and begin again when a node restarts or the site changes.
	text := fmt.Sprintf("has failed at least %d requests for %s with status 502 or 504 in the last hour",
		failures.Count, worst.Route)
	p := Problem{Severity: Warning, Command: failedRequests(s)}
	if failures.OneClient && dependsOnRequest(failures.Cause) {
		p.Severity = Info
		text += ", all from one client"
	}
	p.Text = because(text, cmp.Or(occasionalHints[failures.Cause], siteHints[failures.Cause]))
	return p
}

// startingProblem is about a site whose latest requests have all arrived before its tasks were ready.
func startingProblem(s swarm.Service, site api.SiteStats) Problem {
	text := "had no task for " + site.Route + " yet when its latest requests arrived"
	if site.Cause == api.CauseStarting {
		text = "does not accept connections on the port of " + site.Route + " yet: its tasks have only just started, " +
			"or listen on another port"
	}
	return Problem{Severity: Info, Text: text, Command: "meshswarm service logs --tail 50 " + s.Spec.Name}
}

// tasklessProblem is about the sites of a service without a running task. The problem has no severity if the service
// is stopped, or if it is scaled to 0 and nobody visits it. next is the task that is starting, or nil.
func tasklessProblem(s swarm.Service, sites []api.SiteStats, next *swarm.Task) Problem {
	var worst *api.SiteStats
	for i, site := range sites {
		if site.NeedsTask && (worst == nil || site.WithoutTask.Count > worst.WithoutTask.Count) {
			worst = &sites[i]
		}
	}
	if worst == nil {
		return Problem{}
	}
	effect := worst.Route + " answers with status 503"
	if n := worst.WithoutTask.Count; n > 1 {
		effect += fmt.Sprintf(" (%d times in the last hour)", n)
	}
	mode := s.Spec.Mode.Replicated
	scaledToZero := mode != nil && mode.Replicas != nil && *mode.Replicas == 0
	switch {
	case !scaledToZero && next != nil && reason.TaskMessage(next).DelaysStart():
		return Problem{Severity: Error, Command: "meshswarm service logs --tail 50 " + s.Spec.Name,
			Text: "has no running task, so its site " + worst.Route + " is down: a new one " + next.Status.Message}
	case !scaledToZero:
		return Problem{Severity: Error, Command: failedRequests(s), Text: "has no running task, so " + effect +
			": `meshswarm service explain " + s.Spec.Name + "` says why"}
	case isRecent(worst.WithoutTask):
		return Problem{Severity: Info, Command: failedRequests(s), Text: "is scaled to 0, so " + effect +
			": scale it up, or remove the site"}
	}
	return Problem{}
}

// nextTask returns the oldest replica that is on its way to running, or nil.
func nextTask(tasks []*swarm.Task) (next *swarm.Task) {
	for _, t := range tasks {
		isWanted := state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateRunning)
		isStarting := state.Rank(t.Status.State) < state.Rank(swarm.TaskStateRunning)
		if isWanted && isStarting && !state.IsHook(t) && (next == nil || t.CreatedAt.Before(next.CreatedAt)) {
			next = t
		}
	}
	return next
}

// isOrdinaryGap reports whether a service has no running task only because it is starting for the first time, or has
// only just stopped the old task of an update.
func isOrdinaryGap(tasks []*swarm.Task, now time.Time) bool {
	next := nextTask(tasks)
	if next == nil { // the first task follows the hooks
		return slices.ContainsFunc(tasks, func(t *swarm.Task) bool {
			return state.IsHook(t) && (!state.Terminal(t.Status.State) || now.Sub(t.Status.Timestamp) < updateGap)
		})
	}
	var last *swarm.Task
	for _, t := range tasks {
		if !state.IsHook(t) && state.Terminal(t.Status.State) && t.Status.ContainerStatus != nil {
			last = later(last, t)
		}
	}
	switch {
	case last != nil && last.Status.State == swarm.TaskStateComplete && next.DesiredState == swarm.TaskStateReady:
		return false // it has exited, and waits for its restart
	case last != nil && last.Status.Timestamp.After(next.CreatedAt):
		return now.Sub(last.Status.Timestamp) < updateGap
	}
	return startingFor(next, now) < slowStart
}

// brokenServices returns the IDs of the services whose problem with their tasks is an Error.
func brokenServices(found []Problem) map[string]bool {
	broken := map[string]bool{}
	for _, p := range found {
		if p.Kind == KindService && p.Topic == "" && p.Severity == Error {
			broken[p.ID] = true
		}
	}
	return broken
}
