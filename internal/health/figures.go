package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

const (
	// refusedShare is the part of a pair's connections from which refusals are a problem, as in the example's alerts.
	refusedShare = 0.05
	// maxClients is how many clients of a service are named.
	maxClients = 3
)

// refusalProblems finds the services that run, and yet refuse their clients.
func refusalProblems(services []swarm.Service, traffic []ownapi.Traffic) (found []Problem) {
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
		if len(refused) == 0 || s.ServiceStatus != nil && s.ServiceStatus.RunningTasks == 0 {
			continue
		}
		slices.SortFunc(refused, naturalCompare)
		text := strings.Join(refused[:min(len(refused), maxClients)], ", ")
		if len(refused) > maxClients {
			text += " and others"
		}
		found = append(found, Problem{
			Severity: Warning, Kind: KindService, ID: s.ID, Name: s.Spec.Name,
			Text:    "refuses connections from " + text + ": check that it listens on the port that they use",
			Command: "meshswarm service logs --tail 50 " + s.Spec.Name,
		})
	}
	return found
}

// siteHints explain the causes of a site's errors.
var siteHints = map[string]string{
	ownapi.CauseAuth: "the service at its auth-url does not answer, or answers with an error: check that it is " +
		"running",
	ownapi.CauseHandshake: "the TLS handshake with its tasks fails: if they speak plain HTTP, remove the option tls",
	ownapi.CauseNoAnswer: "its tasks close the connection without a response: if they speak HTTPS or gRPC, add the " +
		"option tls or h2c",
	ownapi.CauseTimeout: "its tasks take longer than the site's timeout",
	ownapi.CauseTask:    "its tasks answer with that error",
}

// failingSiteProblems finds the services that run, and yet have sites at which every request fails, or a task that
// keeps exceeding a site's timeout. Requests that clients abandon say nothing about a service.
func failingSiteProblems(services []swarm.Service, sites []ownapi.SiteStats) (found []Problem) {
	failing, ofOneClient := map[string][]ownapi.SiteStats{}, map[string][]ownapi.SiteStats{}
	timingOut := map[string]ownapi.SiteStats{}
	for _, site := range sites {
		id := site.ServiceID
		if site.HungTask != "" && site.Cause == ownapi.CauseTimeout {
			timingOut[id] = site
		}
		switch {
		case site.Errors == 0, site.Errors < site.Requests, site.Cause == ownapi.CauseNode:
		case site.OneClient && site.Cause != "": // a task refuses connections whatever the request is
			ofOneClient[id] = append(ofOneClient[id], site)
		default:
			failing[id] = append(failing[id], site)
		}
	}
	for _, s := range services {
		if s.ServiceStatus != nil && s.ServiceStatus.RunningTasks == 0 {
			continue
		}
		p := Problem{Severity: Warning, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: "sites"}
		switch slow := timingOut[s.ID]; {
		case slow.HungTask != "":
			p.Text = fmt.Sprintf("has a task that exceeds the timeout of %s: %.12s has answered none of its latest "+
				"requests in time. Restart the service if the task is stuck, or else raise the timeout",
				slow.Route, slow.HungTask)
			p.Command = "meshswarm service logs --tail 50 " + s.Spec.Name
		case failing[s.ID] != nil:
			p.Text, p.Command = explainErrors("fails every request for ", s, failing[s.ID])
		case ofOneClient[s.ID] != nil:
			p.Severity = Info
			p.Text, p.Command = explainErrors("fails one client's requests for ", s, ofOneClient[s.ID])
		default:
			continue
		}
		found = append(found, p)
	}
	return found
}

// explainErrors returns the text and the command for a service whose sites fail some requests.
func explainErrors(beginning string, s swarm.Service, sites []ownapi.SiteStats) (text, command string) {
	text = beginning + sites[0].Route + " with a status of 500 or more: " +
		cmp.Or(siteHints[sites[0].Cause], "check that it listens on the site's port, and not only on localhost")
	if len(sites) > 1 {
		text += fmt.Sprintf(" (%d of its sites fail, including %s)", len(sites), sites[1].Route)
	}
	if sites[0].Cause == ownapi.CauseAuth {
		return text, "meshswarm service ls"
	}
	return text, "meshswarm service logs --tail 50 " + s.Spec.Name
}

func metricsProblems(stats ownapi.Stats) []Problem {
	if stats.MetricsError == "" {
		return nil
	}
	return []Problem{{
		Severity: Warning, Kind: KindSwarm, Text: because("cannot collect metrics on this manager", stats.MetricsError),
		Command: "meshswarm node logs self", Topic: "metrics",
	}}
}
