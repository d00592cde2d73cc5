package health

import (
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/reason"
)

// leftOutProblems warns of each device that a deploy has left out of a service. Like taskProblem, it leaves the object
// and the rest of the command to its caller.
func leftOutProblems(s *swarm.Service) (all []Problem) {
	leftOut, _ := devices.Problems(s.Spec.Labels)
	for _, p := range leftOut {
		all = append(all, Problem{
			Severity: Warning, Text: p.Without(), outline: "runs without a device " + reason.Hidden,
			Command: "service explain", Topic: "device " + p.Entry, Code: CodeDevice,
		})
	}
	return all
}

// whyWaiting returns why a task finds no node, and what the nodes have said about its devices at the last deploy.
func whyWaiting(s *swarm.Service, t *swarm.Task) string {
	var text strings.Builder
	text.WriteString(taskText(t))
	_, awaited := devices.Problems(s.Spec.Labels)
	for _, p := range awaited {
		text.WriteString("; at the last deploy, " + p.Why)
	}
	return text.String()
}
