package stack

import (
	"errors"
	"fmt"

	"github.com/meshswarm/meshswarm/agent/api"
)

// A deploy closes the machines of the services from 0.6. If one of them uses a port there, that needs --adopt-defaults.

// portErrors returns an error for each service that would lose a port, with its place in the files.
func (plan *stackPlan) portErrors() (errs []error) {
	if plan.o.adopt {
		return nil
	}

	for _, l := range plan.lostPorts {
		if s := plan.service(l.Service); s != nil {
			errs = append(errs, errors.New(at(s)+l.Refusal()))
		}
	}
	return errs
}

// describeLostPorts returns a line for each service that loses a port by --adopt-defaults.
func (plan *stackPlan) describeLostPorts() (lines []string) {
	for _, l := range plan.lostPorts {
		lines = append(lines, fmt.Sprintf("closed machine for %s: it loses %s, which it uses", l.Service,
			api.MachinePortsText(l.Ports)))
	}
	return lines
}
