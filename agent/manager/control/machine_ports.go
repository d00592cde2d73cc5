package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// This file records a service's state.MachineRule, which the nodes enforce. A new service is closed. An older one is
// closed for the new tasks of its next update, so that a deploy that needs a port fails and is undone, and for all its
// tasks when a deploy has succeeded. machine_ports_lost.go protects the ports that it is known to use.

// machineEntries returns what may open a machine to the tasks of a spec.
func machineEntries(spec *swarm.ServiceSpec) []string {
	c := spec.TaskTemplate.ContainerSpec
	if c == nil {
		return nil
	}
	return egress.MachineEntries(egress.In(spec.Labels), c.Hosts, state.NameServers(c))
}

// approvedOf returns a service's approved entries. One that is still open keeps what it has.
func approvedOf(s *state.Service) []string {
	if s.Machine.ClosedFrom == 0 {
		return machineEntries(&s.Spec)
	}
	return s.Machine.Approved
}

func sortedSet(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// newMachineRule returns the rule of a new service.
func (b *Backend) newMachineRule(s *state.Service) state.MachineRule {
	rule := state.MachineRule{ClosedFrom: state.ClosedForAll}
	if b.scope == nil {
		rule.Approved = sortedSet(machineEntries(&s.Spec))
	}
	return rule
}

// nextMachineRule returns the rule of a service after an update. s has its new SpecVersion.
func (b *Backend) nextMachineRule(s, old *state.Service, rollback bool) state.MachineRule {
	rule := old.Machine
	goesBack := rollback || (b.action != nil && b.action.Undoes)
	switch {
	case s.SpecVersion == old.SpecVersion:
		if rule.ClosedFrom == 0 && !b.mayStayOpen(&s.Spec, &old.Spec) {
			rule.ClosedFrom = state.ClosedForAll // no new task will come that could be closed
		}
	case goesBack:
		rule = rule.RolledBack(old.SpecVersion)
	case rule.ClosedFrom == 0 && !onlyRestarts(s, old) && !b.leavesOpen(s, old):
		rule.ClosedFrom = s.SpecVersion
	}
	if rule.ClosedFrom == 0 {
		return state.MachineRule{}
	}

	had, has, approved := machineEntries(&old.Spec), machineEntries(&s.Spec), approvedOf(old)
	rule.Approved = slices.DeleteFunc(sortedSet(had, has), func(entry string) bool {
		isNew := !slices.Contains(had, entry)
		switch {
		case isNew && b.scope != nil: // an admin may have taken it away
			return true
		case slices.Contains(approved, entry): // old tasks and a rollback still need a removed entry
			return false
		case b.scope != nil, goesBack, !slices.Contains(has, entry):
			return true
		}
		return !isNew && b.action == nil // an admin who scales a deployer's service has not read its file
	})
	return rule
}

// onlyRestarts reports whether an update replaces a service's tasks with equal ones.
func onlyRestarts(s, old *state.Service) bool {
	restarted := old.Revision()
	restarted.SpecVersion, restarted.Spec.ForceUpdate = s.SpecVersion, s.Spec.TaskTemplate.ForceUpdate
	return state.SameJSON(restarted, s.Revision())
}

// noteClosing tells the user which services a new deploy cuts off from their machines. The nodes may never have seen
// them use a port that they need, such as a mail relay's.
func noteClosing(v state.View, d *state.Deploy) {
	if d.Restores != 0 {
		return
	}

	var names []string
	for i := range d.Services {
		spec := &d.Services[i].Spec
		namesMachine := slices.Contains(machineEntries(spec), egress.HostEntry(egress.HostGateway))
		staysOpen := namesMachine || state.OwnNetworkOf(&spec.TaskTemplate) == "host"
		if isStillOpen(v.ServiceByName(spec.Name)) && !staysOpen {
			names = append(names, spec.Name)
		}
	}
	if len(names) == 0 {
		return
	}

	remedy := api.MachineRemedy(&v.ServiceByName(names[0]).Spec, d.Run.Scope != nil)
	text := fmt.Sprintf("note: if a service needs a port of its own machine, such as a mail relay's, %s. This deploy "+
		"closes those ports for %s", remedy, strings.Join(names, ", "))
	deploy.Say(d, state.DeployMessage{Note: true, Text: text})
}

// closeMachines gives the services of a deploy that has succeeded their final rules, also those that it has not
// changed. Each has its own transaction, because all of them may not fit into a batch.
func (d *deployRunner) closeMachines(v state.View, done *state.Deploy) {
	for i := range done.Services {
		spec := &done.Services[i].Spec
		s := v.ServiceByName(spec.Name)
		if closeMachine(s, spec, done) == nil {
			continue
		}

		err := d.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
			return closeMachine(v.Service(s.ID), spec, done), nil
		})
		if err != nil {
			d.log.Warn("a service reaches the ports of its machine until its next deploy", "service", spec.Name,
				"err", err)
		}
	}
}

// closeMachine returns the change of one service, which may be nil, by a deploy that has given it spec.
func closeMachine(old *state.Service, spec *swarm.ServiceSpec, done *state.Deploy) []state.Op {
	hasStayed := slices.ContainsFunc(done.Run.Stayed, func(s state.StayedService) bool { return s.Name == spec.Name })
	if old == nil || !visibleService(old) || hasStayed {
		return nil
	}
	if old.Machine.ClosedFrom == 0 && done.Restores != 0 {
		return nil
	}

	rule := state.MachineRule{ClosedFrom: state.ClosedForAll, Approved: sortedSet(approvedOf(old))}
	if old.Mode().Job() && old.Machine.ClosedFrom != 0 { // a run of the earlier spec may go on
		rule.ClosedFrom = old.Machine.ClosedFrom
	}
	if done.Run.Scope == nil {
		rule.Approved = sortedSet(rule.Approved, machineEntries(spec))
	}
	if state.SameJSON(rule, old.Machine) {
		return nil
	}

	s := old.Clone()
	s.Machine = rule
	return []state.Op{updateOp(s)}
}

// machinePorts separates the ports of their own machines from what a service's tasks were refused by their list.
func machinePorts(all []api.RefusedDestination) (ports []api.MachinePort, others []api.RefusedDestination) {
	for _, r := range all {
		p := api.MachinePort{Protocol: r.Protocol, Port: r.Port, StillOpen: r.StillOpen}
		switch {
		case !r.Machine:
			others = append(others, r)
		case p.IsValid() && len(ports) < maxRefused && !slices.Contains(ports, p):
			ports = append(ports, p)
		}
	}
	return ports, others
}

// noteMachinePorts tells the user of a failed deploy which ports a service was refused.
func noteMachinePorts(d *state.Deploy, s *state.Service, ports []api.MachinePort) {
	if len(ports) == 0 {
		return
	}

	text := fmt.Sprintf("note: service %s was refused %s of its own machine: if it needs that, %s", s.Spec.Name,
		api.MachinePortsText(ports), api.MachineRemedy(&s.Spec, d.Run.Scope != nil))
	deploy.Say(d, state.DeployMessage{Note: true, Text: text})
}
