package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// maxPortsInText limits the ports that a message names.
const maxPortsInText = 5

// MachinePort is a port of a task's own machine, for which the task's service has no entry.
type MachinePort struct {
	// Service is an ID in NodeStats, and empty for standalone containers.
	Service string `json:"Service,omitempty"`
	// Protocol is tcp or udp.
	Protocol string `json:"Protocol"`
	Port     uint16 `json:"Port"`
	// StillOpen is set if the port was not refused, because the service was last deployed before level 7.
	StillOpen bool `json:"StillOpen,omitempty"`
}

// IsValid reports whether a node's report of a port is safe to print.
func (p MachinePort) IsValid() bool { return p.Protocol == "tcp" || p.Protocol == "udp" }

// MachinePortsText returns a text such as "port 5432/tcp" or "ports 5432/tcp, 8125/udp".
func MachinePortsText(ports []MachinePort) string {
	ports = slices.SortedFunc(slices.Values(ports), func(a, b MachinePort) int {
		return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
	})
	var texts []string
	for _, p := range ports {
		texts = append(texts, fmt.Sprintf("%d/%s", p.Port, p.Protocol))
	}
	texts = slices.Compact(texts)

	switch {
	case len(texts) == 1:
		return "port " + texts[0]
	case len(texts) > maxPortsInText:
		return "ports " + strings.Join(texts[:maxPortsInText], ", ") + " and others"
	}
	return "ports " + strings.Join(texts, ", ")
}

// LostPorts are the ports of its own machine that a service from before level 7 uses, and that a change would close.
type LostPorts struct {
	Service string        `json:"Service"`
	Ports   []MachinePort `json:"Ports"`
	// Remedy says how the caller keeps them open.
	Remedy string `json:"Remedy"`
}

// Refusal returns the text with which a deploy is refused.
func (l LostPorts) Refusal() string {
	return fmt.Sprintf("service %s uses %s of its own machine, which this deploy would close: %s, or deploy the whole "+
		"stack with --adopt-defaults to close that", l.Service, MachinePortsText(l.Ports), l.Remedy)
}

// MachineRemedy says how a user opens its machine to a service. A stack's next deploy would undo an update by hand.
func MachineRemedy(spec *swarm.ServiceSpec, isDeployer bool) string {
	if spec.Labels[state.LabelStack] == "" {
		return fmt.Sprintf("run `meshswarm service update --host-add %s %s`", egress.MachineHost, spec.Name)
	}

	remedy := "add `" + egress.MachineLine + "` to the service"
	if isDeployer {
		remedy += " and let an admin deploy it once"
	}
	return remedy
}
