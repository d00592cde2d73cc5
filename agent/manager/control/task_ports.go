package control

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/reason"
)

// portErrors returns which published ports of a task's service some node cannot serve, and why. For host-mode ports,
// only the task's own node counts.
func (v *taskView) portErrors(t *state.Task) reason.Message {
	s := v.Service(t.ServiceID)
	if s == nil || !visibleService(s) {
		return reason.Message{}
	}
	parts, known := v.ports[s.ID]
	if !known {
		parts = v.ingressErrors(s)
		v.ports[s.ID] = parts
	}
	if n := v.Node(t.NodeID); n != nil && len(n.PortErrors) > 0 {
		all := t.Published(&swarm.EndpointSpec{Ports: s.Endpoint.Ports}).Ports
		own := slices.DeleteFunc(slices.Clone(all), state.Ingress)
		parts = slices.Concat(parts, unservedOn(n, portrange.NewIndex(&swarm.EndpointSpec{Ports: own})))
	}
	return reason.Join(parts, "; ")
}

// ingressErrors is portErrors for the ports that all nodes publish.
func (v *taskView) ingressErrors(s *state.Service) (parts []reason.Message) {
	ports := slices.DeleteFunc(slices.Clone(s.Endpoint.Ports), func(p swarm.PortConfig) bool {
		return !state.Ingress(p)
	})
	if len(ports) == 0 {
		return nil
	}
	nodes := v.Nodes()
	for _, r := range portrange.Fold(ports) {
		if why := state.NowherePublished(nodes, s.Spec.Labels, r.First); why != "" {
			parts = append(parts, reason.Public(why))
		}
	}
	index := portrange.NewIndex(&swarm.EndpointSpec{Ports: ports})
	for _, n := range nodes {
		parts = append(parts, unservedOn(n, index)...)
	}
	slices.SortFunc(parts, func(a, b reason.Message) int { return cmp.Compare(a.String(), b.String()) })
	return parts
}

// unservedOn returns the few messages that say which of some ports a node cannot open.
func unservedOn(n *state.Node, ports portrange.Index) (parts []reason.Message) {
	if n.Status.State == swarm.NodeStateDown {
		return nil
	}
	for _, u := range portrange.Describe(ports.Errors(n.PortErrors)) {
		cause := reason.Foreign(u.Cause)
		parts = append(parts, reason.Sprintf("%s not served on %s: %s", u.Subject(), n.Name(), cause))
	}
	return parts
}
