package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

const (
	// refusedShare is the share of refused connections between two services above which they are a problem, as in the
	// example's alerts.
	refusedShare = 0.05
	// maxClients is how many clients of a service are named.
	maxClients = 3
)

// refusalProblems finds the services that run, and yet refuse their clients. That is no warning while one of their
// tasks is new: without a health check, it counts as running before its program listens, and clients wait for that.
func refusalProblems(
	services []swarm.Service, tasks map[string][]*swarm.Task, traffic []api.Traffic, now time.Time,
) (found []Problem) {
	isNew := func(t *swarm.Task) bool {
		return t.Status.State == swarm.TaskStateRunning && now.Sub(t.Status.Timestamp) < slowAnswer
	}

	names := map[string]string{"": "its published ports"}
	for _, s := range services {
		names[s.ID] = s.Spec.Name
	}
	clients := map[string][]string{}
	for _, pair := range traffic {
		if from, known := names[pair.From]; known && pair.Refusals > refusedShare*pair.Connections {
			clients[pair.To] = append(clients[pair.To], from)
		}
	}
	for _, s := range services {
		refused := clients[s.ID]
		isDown := s.ServiceStatus != nil && s.ServiceStatus.RunningTasks == 0
		if len(refused) == 0 || isDown {
			continue
		}
		slices.SortFunc(refused, naturalCompare)
		text := strings.Join(refused[:min(len(refused), maxClients)], ", ")
		if len(refused) > maxClients {
			text += " and others"
		}
		p := Problem{
			Severity: Warning, Kind: KindService, ID: s.ID, Name: s.Spec.Name,
			Text:    "refuses connections from " + text + ": check that it listens on the port that they use",
			Command: "meshswarm service logs --tail 50 " + s.Spec.Name,
			Code:    CodeRefusals,
		}
		if slices.ContainsFunc(tasks[s.ID], isNew) {
			p.Severity = Info
			p.Text = "refuses connections from " + text + ", but has a task that has only just started"
		}
		found = append(found, p)
	}
	return found
}

// siteHints explain the causes of a site's errors.
var siteHints = map[string]string{
	api.CauseAuth: "the service at its auth-url does not answer, or answers with an error: check that it is " +
		"running",
	api.CauseHandshake: "the TLS handshake with its tasks fails: if they speak plain HTTP, remove the option tls",
	api.CauseNoAnswer: "its tasks close the connection without a response: if they speak HTTPS or gRPC, add the " +
		"option tls or h2c",
	api.CauseTimeout: "its tasks take longer than the site's timeout",
	api.CauseTask:    "its tasks answer with that error",
	api.CauseUnreachable: "no task has accepted a connection in time: check that the task's node is up, " +
		"and not overloaded",
}

// failingSiteProblems finds the services whose sites fail. tasks are by service, and broken has the IDs of the
// services whose problem with their tasks is an Error.
func failingSiteProblems(
	services []swarm.Service, sites []api.SiteStats, tasks map[string][]*swarm.Task, broken map[string]bool,
	now time.Time,
) []Problem {
	byService := map[string][]api.SiteStats{}
	for _, site := range sites {
		byService[site.ServiceID] = append(byService[site.ServiceID], site)
	}
	var found []Problem
	for _, s := range services {
		var p Problem
		switch {
		case s.ServiceStatus == nil || s.ServiceStatus.RunningTasks > 0:
			p = runningSiteProblem(s, byService[s.ID])
		case broken[s.ID] || !isOrdinaryGap(tasks[s.ID], now):
			p = tasklessProblem(s, byService[s.ID], nextTask(tasks[s.ID]))
		}
		if p.Severity != "" {
			p.Kind, p.ID, p.Name, p.Topic = KindService, s.ID, s.Spec.Name, "sites"
			p.Code = CodeSiteFails
			found = append(found, p)
		}
	}
	return found
}

// runningSiteProblem returns the worst problem of the sites of a service that runs, or a problem without a severity.
// Requests that clients abandon say nothing about a service.
func runningSiteProblem(s swarm.Service, sites []api.SiteStats) Problem {
	var failing, ofOneClient, early []api.SiteStats
	for _, site := range sites {
		switch {
		case site.HungTask != "" && site.Cause == api.CauseTimeout:
			text := fmt.Sprintf("has a task that exceeds the timeout of %s: %.12s has answered none of its latest "+
				"requests in time. Restart the service if the task is stuck, or else raise the timeout",
				site.Route, site.HungTask)
			return Problem{Severity: Warning, Text: text, Command: "meshswarm service logs --tail 50 " + s.Spec.Name}
		case site.Errors == 0, site.Errors < site.Requests, site.Cause == api.CauseNode:
		case site.Cause == api.CauseNoTask, site.Cause == api.CauseStarting:
			early = append(early, site)
		case site.OneClient && dependsOnRequest(site.Cause) && !site.FailsProbe:
			ofOneClient = append(ofOneClient, site)
		default:
			failing = append(failing, site)
		}
	}
	switch occasional := occasionalProblem(s, sites); {
	case failing != nil:
		text, command := explainErrors("fails every request for ", s, failing)
		if slices.ContainsFunc(failing, func(site api.SiteStats) bool { return !site.OneClient }) {
			return Problem{Severity: Error, Text: text, Command: command}
		}
		return Problem{Severity: Warning, Text: text, Command: command}
	case occasional.Severity != "":
		return occasional
	case ofOneClient != nil:
		text, command := explainErrors("fails one client's requests for ", s, ofOneClient)
		return Problem{Severity: Info, Text: text, Command: command}
	case early != nil:
		return startingProblem(s, early[0])
	}
	return Problem{}
}

// explainErrors returns the text and the command for a service whose sites fail some requests.
func explainErrors(beginning string, s swarm.Service, sites []api.SiteStats) (text, command string) {
	text = beginning + sites[0].Route + " with a status of 500 or more: " +
		cmp.Or(siteHints[sites[0].Cause], "check that it listens on the site's port, and not only on localhost")
	if len(sites) > 1 {
		text += fmt.Sprintf(" (%d of its sites fail, including %s)", len(sites), sites[1].Route)
	}
	if sites[0].Cause == api.CauseAuth {
		return text, "meshswarm service ls"
	}
	return text, "meshswarm service logs --tail 50 " + s.Spec.Name
}

func metricsProblems(stats api.Stats) []Problem {
	if stats.MetricsError == "" {
		return nil
	}
	return []Problem{{
		Severity: Warning, Kind: KindSwarm, Text: because("cannot collect metrics on this manager", stats.MetricsError),
		Command: "meshswarm node logs self", Topic: "metrics", Code: CodeMetrics,
	}}
}
