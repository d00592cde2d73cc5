package health

import (
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// addressProblem reports a service that has lacked its fixed address for longer than a move usually takes. Like
// taskProblem, it leaves the object and the rest of the command to its caller.
func addressProblem(s *swarm.Service, now time.Time) Problem {
	addr := state.MissingAddress(&s.Spec, s.Endpoint)
	if !addr.IsValid() || now.Sub(s.UpdatedAt) < slowAnswer {
		return Problem{}
	}

	text := fmt.Sprintf("does not have its address %s, which another service or task still uses: `meshswarm network "+
		"inspect --verbose NETWORK` shows which", addr)
	return Problem{
		Severity: Error, Text: text, outline: text, Command: "service inspect", Topic: "address",
		Code: CodeFixedAddress,
	}
}
