package health

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// withoutStopped removes the problems of the services of stopped stacks, which neither run nor serve their sites. A
// service that waits for its turn to start only says so: the dependency has the problem, if there is one.
func withoutStopped(found []Problem, services []swarm.Service) []Problem {
	stopped := map[string]bool{}
	var waiting []Problem
	for _, s := range services {
		value := s.Spec.Labels[state.LabelStackState]
		stopped[s.ID] = value != ""
		if value == state.StackStarting {
			waiting = append(waiting, Problem{
				Severity: Info, Kind: KindService, ID: s.ID, Name: s.Spec.Name,
				Text: "starts when its dependencies run", Command: "meshswarm service explain " + s.Spec.Name,
			})
		}
	}
	found = slices.DeleteFunc(found, func(p Problem) bool { return p.Kind == KindService && stopped[p.ID] })
	return append(found, waiting...)
}
