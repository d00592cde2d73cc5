package health

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// withoutStopped removes the problems of the services of stopped stacks, which neither run nor serve their sites. A
// service that waits for its turn to start only says so: the dependency has the problem, if there is one.
func withoutStopped(found []Problem, services []swarm.Service) []Problem {
	stopped := map[string]bool{}
	var waiting []Problem
	for _, s := range services {
		value := s.Spec.Labels[state.LabelStackState]
		keepsItsRuns := value == state.StackAsleep && state.Scheduled(&s.Spec)
		stopped[s.ID] = value != "" && !keepsItsRuns
		if value == state.StackStarting {
			waiting = append(waiting, Problem{
				Severity: Info, Kind: KindService, ID: s.ID, Name: s.Spec.Name,
				Text: "starts when its dependencies run", Command: "meshswarm service explain " + s.Spec.Name,
				Code: CodeTasksMissing,
			})
		}
	}
	found = slices.DeleteFunc(found, func(p Problem) bool { return p.Kind == KindService && stopped[p.ID] })
	return append(found, waiting...)
}

// sleepProblems names the services that keep a stack with an idle time from ever sleeping.
func sleepProblems(services []swarm.Service, sleepers map[string]api.Sleeper) (found []Problem) {
	for _, s := range services {
		sleeper := sleepers[s.Spec.Labels[state.LabelStack]]
		if sleeper.KeptAwakeBy != s.ID || s.ID == "" {
			continue
		}

		p := Problem{
			Severity: Warning, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: "sleep",
			Command: "meshswarm service inspect " + s.Spec.Name,
			Code:    CodeKeptAwake,
		}
		p.setText(reason.Public("keeps its stack from sleeping, because it has no idle time: deploy the whole stack " +
			"with x-sleep"))
		if sleeper.LosesFiles {
			p.setText(reason.Public("keeps its stack from sleeping, because a stop would lose the files in an " +
				"unnamed volume: mount a named volume there"))
		}
		found = append(found, p)
	}
	return found
}
