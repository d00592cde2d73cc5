package health

import (
	"github.com/meshswarm/meshswarm/agent/api"
)

// overlapProblems reports the swarm's subnets that overlap a node's routes, and so hide outside machines from tasks.
func overlapProblems(stats api.Stats) (found []Problem) {
	for _, o := range stats.Overlaps {
		severity := Warning
		if o.Network == "" && o.Hidden == "" { // tasks reach all machines there
			severity = Info
		}
		text := "uses a subnet that is also in use elsewhere: " + o.Text()
		found = append(found, Problem{
			Severity: severity, Kind: KindSwarm, Text: text, Command: o.Remedy(), Topic: o.Remedy(),
			Code: CodeSubnetOverlap,
		})
	}
	return found
}
