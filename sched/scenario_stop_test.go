package sched

import (
	"strconv"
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
	if f[0] == "listened" {
		s.listened(f[1], f[2])
		return
	}
	if f[0] != "stop" && f[0] != "start" && f[0] != "wake" {
		s.t.Fatalf("unknown command %q", f)
	}
	var ops []state.Op
	for _, old := range s.store.View().Services() {
		if old.Spec.Labels[state.LabelStack] != f[1] {
			continue
		}
		c := old.Clone()
		switch f[0] {
		case "stop":
			c.Stop(s.clock.Now())
		case "start":
			c.Starting = true
		case "wake": // a start for which clients wait
			c.Start(s.clock.Now(), "a client")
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

// listened records a port for the stopped tasks of a service, as their nodes do.
func (s *scenario) listened(service, port string) {
	number, _ := strconv.Atoi(port)
	v := s.store.View()

	for _, old := range v.TasksByService(v.ServiceByName(service).ID) {
		t := old.Clone()
		t.Status.PortStatus = state.Observed{Listens: []uint16{uint16(number)}}.PortStatus()
		s.apply(state.Op{Action: state.Update, Object: t, Expected: old.Modified})
	}
}
