package health

import "github.com/meshswarm/meshswarm/agent/api"

// openSiteProblems reports the sites that an upgrade has left open, so as not to cut off their clients.
func openSiteProblems(sites []api.Site) (found []Problem) {
	for _, s := range sites {
		found = append(found, Problem{
			Severity: Error, Kind: KindSite, ID: s.URL, Name: s.Route, Text: OneLine(s.OpenProblem),
			Command: "meshswarm service inspect --pretty " + s.Service,
			Code:    CodeSiteOpen,
		})
	}
	return found
}

// openPortProblems does the same for published ports.
func openPortProblems(ports []api.OpenPort) (found []Problem) {
	for _, p := range ports {
		found = append(found, Problem{
			Severity: Error, Kind: KindService, ID: p.ServiceID, Name: p.Service, Text: OneLine(p.Problem),
			Command: "meshswarm service inspect --pretty " + p.Service,
			Code:    CodePortOpen, Topic: "open port",
		})
	}
	return found
}
