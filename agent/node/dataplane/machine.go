package dataplane

import (
	"context"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// machineRuleOf returns which ports of this machine a task reaches. list is the task's egress list.
func machineRuleOf(t state.AssignedTask, list *egress.List) firewall.MachineRule {
	rule := firewall.MachineRule{List: list, Version: t.Task.ServiceVersion()}
	spec := t.Spec.ContainerSpec
	if spec != nil {
		rule.Hosts = egress.HostAddresses(spec.Hosts)
		rule.Closed = t.Spec.NetworkAttachmentSpec != nil && spec.Labels[state.LabelMachineClosed] != ""
	}
	if !t.Machine.Closed { // only admins run standalone containers, so their hosts need no approval
		return rule
	}

	rule.Closed = true
	rule.List = list.Among(t.Machine.Approved, state.NameServers(spec))
	rule.Hosts = slices.DeleteFunc(rule.Hosts, func(address string) bool {
		return !slices.Contains(t.Machine.Approved, egress.HostEntry(address))
	})
	return rule
}

// firewallService returns the service under which the firewall records a task's refusals. It is empty for a standalone
// container, whose task has its own ID in place of a service's.
func firewallService(t state.AssignedTask) string {
	if t.Spec.NetworkAttachmentSpec != nil {
		return ""
	}
	return t.Task.ServiceID
}

// settleMachine makes the firewall forget the ports of the machine that the services' newest tasks have dealt with.
func (e *egressLists) settleMachine() {
	e.mu.Lock()
	rules := map[string]firewall.MachineRule{}
	for _, a := range e.assigned {
		if a.service != "" && a.rule.Version >= rules[a.service].Version {
			rules[a.service] = a.rule
		}
	}
	e.mu.Unlock()

	e.firewall.SettleMachine(rules)
}

// Refusals returns what the tasks of a service were refused, and the ports of the machine that they still use.
func (p *Plane) Refusals(serviceID string) []firewall.Refusal {
	p.egress.settleMachine()
	return p.Firewall.Refusals(serviceID)
}

// MachinePorts returns the ports of this machine for which services lack an entry.
func (p *Plane) MachinePorts() []firewall.MachinePort {
	p.egress.settleMachine()
	return p.Firewall.MachinePorts()
}

// recordOpenPorts records the ports of the machine to which a task is connected when this agent takes it over. A
// database pool may never connect again.
func (p *Plane) recordOpenPorts(ctx context.Context, task string, f *firewall.Filter, flows []netstack.FlowKey) {
	flows = slices.DeleteFunc(slices.Clone(flows), func(flow netstack.FlowKey) bool {
		return f.CheckMachine("tcp", firewall.Destination{To: flow.VIP}) != firewall.MachineStillOpen
	})
	if len(flows) == 0 {
		return
	}

	listeners, err := sandbox.Listeners(ctx, p.sandboxDir(task))
	if err != nil {
		return // without them, a client on the machine would be taken for a server
	}
	for _, flow := range flows {
		hasAccepted := func(l netip.AddrPort) bool { return l.Port() == flow.Client.Port() }
		if !slices.ContainsFunc(listeners, hasAccepted) {
			f.RecordMachine("tcp", firewall.Destination{To: flow.VIP}, firewall.MachineStillOpen)
		}
	}
}
