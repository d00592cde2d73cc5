package sched

import (
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// stackCommand has the commands of scenarios that stop and start a stack, as the API does.
func (s *scenario) stackCommand(f []string) {
	s.t.Helper()
	if f[0] == "depends" {
		s.depends(f[1], f[2:])
		return
	}
	if f[0] != "stop" && f[0] != "start" {
		s.t.Fatalf("unknown command %q", f)
	}
	var ops []state.Op
	for _, old := range s.store.View().Services() {
		if old.Spec.Labels[state.LabelStack] != f[1] {
			continue
		}
		c := old.Clone()
		c.Starting = f[0] == "start"
		if !c.Starting {
			c.Stopped = s.clock.Now()
		}
		ops = append(ops, state.Op{Action: state.Update, Object: c, Expected: old.Modified})
	}
	s.apply(ops...)
	s.settle()
}

// depends adds a finished deploy to a stack. Each word is SERVICE:DEPENDENCY:CONDITION, with "?" if it is optional.
func (s *scenario) depends(stack string, words []string) {
	d := &state.Deploy{
		Stack: stack, Number: len(s.store.View().Deploys(stack)) + 1, Run: &state.DeployRun{Phase: state.PhaseEnded},
	}
	for _, word := range words {
		word, optional := strings.CutSuffix(word, "?")
		parts := strings.Split(word, ":")
		d.Run.Listed = append(d.Run.Listed, state.ListedService{Name: parts[0], After: []state.Condition{
			{Service: parts[1], Is: "service_" + parts[2], Optional: optional},
		}})
	}
	s.apply(state.Op{Action: state.Create, Object: d})
}
