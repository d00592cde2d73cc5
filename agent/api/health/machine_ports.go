package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state/egress"
)

// machineUse has the ports of their machines that the tasks of one service were refused, or still use.
type machineUse struct {
	service   string
	stillOpen bool
	ports     []api.MachinePort
	nodes     []string
}

// machineProblems finds the services and containers that connect to their own machines without an entry for that.
func machineProblems(nodes []swarm.Node, services []swarm.Service, stats []api.NodeStats) (found []Problem) {
	var uses []*machineUse
	for _, n := range stats {
		node := nodeWarning(nodes, n.ID, CodeMachinePort, "ports of the machine")
		var ofContainers []api.MachinePort

		for _, p := range n.MachinePorts {
			if p.Service == "" {
				ofContainers = append(ofContainers, p)
				continue
			}
			i := slices.IndexFunc(uses, func(u *machineUse) bool {
				return u.service == p.Service && u.stillOpen == p.StillOpen
			})
			if i < 0 {
				i = len(uses)
				uses = append(uses, &machineUse{service: p.Service, stillOpen: p.StillOpen})
			}
			uses[i].ports = append(uses[i].ports, p)
			uses[i].nodes = append(uses[i].nodes, node.Name)
		}

		if len(ofContainers) > 0 {
			node.Text = fmt.Sprintf("has a standalone container that connects to %s of its own machine, which a new "+
				"container reaches only with `--add-host %s`", api.MachinePortsText(ofContainers),
				egress.MachineHost)
			node.Command = "meshswarm node ps " + nodeWord(nodes, node)
			found = append(found, node)
		}
	}

	for _, u := range uses {
		i := slices.IndexFunc(services, func(s swarm.Service) bool { return s.ID == u.service })
		if i >= 0 && !namesMachine(&services[i].Spec) {
			found = append(found, u.problem(&services[i].Spec))
		}
	}
	return found
}

// namesMachine reports whether a service has the remedy already. A node without a new task of it cannot know that.
func namesMachine(spec *swarm.ServiceSpec) bool {
	c := spec.TaskTemplate.ContainerSpec
	return c != nil && slices.Contains(egress.HostAddresses(c.Hosts), egress.HostGateway)
}

func (u *machineUse) problem(spec *swarm.ServiceSpec) Problem {
	slices.SortFunc(u.nodes, naturalCompare)
	nodes := slices.Compact(u.nodes)
	where := strings.Join(nodes, ", ")
	if len(nodes) > 3 {
		where = strings.Join(nodes[:3], ", ") + " and other nodes"
	}
	what := api.MachinePortsText(u.ports) + " of its own machine on " + where

	const isDeployer = false // a deploy tells a deployer that the line needs an admin
	remedy := api.MachineRemedy(spec, isDeployer)

	p := Problem{
		Severity: Error, Kind: KindService, ID: u.service, Name: spec.Name, Topic: "machine refuses",
		Text:    "was refused " + what + ": if it needs that, " + remedy,
		Command: "meshswarm service explain " + spec.Name,
		Code:    CodeMachinePort,
	}
	if u.stillOpen {
		p.Topic = "machine is open"
		p.Text = "uses " + what + ", which its next deploy closes: " + remedy
	}
	return p
}
