package assign

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// endpointBody is a task as other nodes see it. It refers to the stored task instead of copying its addresses, because
// there are many.
type endpointBody struct {
	task      *state.Task
	networks  []string // the networks in which it has addresses
	hostname  string
	state     state.EndpointState
	published bool       // it serves a port that all nodes publish, or sites
	web       netip.Addr // state.Endpoint.WebAddr
	former    state.FormerPorts
	starting  bool // state.Endpoint.Starting
	sole      bool // state.Endpoint.Sole
}

// newEndpointBody returns nil for a task that no other node needs.
func newEndpointBody(v source, t *state.Task) *endpointBody {
	if t == nil || t.NodeID == "" || len(t.Networks) == 0 {
		return nil
	}
	n := v.Node(t.NodeID)
	if n == nil || down(n) {
		return nil
	}
	s := v.Service(t.ServiceID)
	st, ok := endpointState(t, s)
	if !ok {
		return nil
	}
	e := &endpointBody{task: t, state: st}
	if s != nil {
		e.former = s.FormerPorts[t.SpecVersion]
	}
	if isPeer(t, s) {
		e.starting = isStarting(t) && !s.PendingDelete
		e.sole = hasOneReplica(s)
	}
	if r := v.Revision(t.ServiceID, t.SpecVersion); r != nil {
		e.hostname = hostname(t, n, s, r.Spec.ContainerSpec)
		e.published = publishes(r.Endpoint)
	}
	for _, l := range t.Networks {
		if len(l.Addresses) > 0 && !slices.Contains(e.networks, l.NetworkID) {
			e.networks = append(e.networks, l.NetworkID)
		}
	}
	// Any address will do, because the task's own node dials it. So a service gets sites without new tasks.
	if first := t.Networks[0].Addresses; s != nil && s.Spec.Labels[state.LabelWeb] != "" && len(first) > 0 {
		e.web = first[0].Addr()
		e.published = true
	}
	return e
}

// isPeer reports whether state.HabitPeers applies to a task. Hooks and one-off commands do not stand for their service.
func isPeer(t *state.Task, s *state.Service) bool {
	if t.Hook || t.OneOff {
		return false
	}
	return s != nil && state.HabitPeers.In(s.Spec.Labels)
}

// isStarting reports whether a task waits for its first good health check. Before that state, nothing may answer at its
// address, so clients would hang instead of being refused.
func isStarting(t *state.Task) bool {
	return t.Status.State == swarm.TaskStateStarting && t.DesiredState == swarm.TaskStateRunning
}

// hasOneReplica reports whether a service is replicated and wants at most one task.
func hasOneReplica(s *state.Service) bool {
	return s.Mode() == state.ModeReplicated && state.RunsOnce(s)
}

func down(n *state.Node) bool { return n.Status.State == swarm.NodeStateDown }

// publishes reports whether all nodes publish one of the ports.
func publishes(e *swarm.EndpointSpec) bool {
	return e != nil && slices.ContainsFunc(e.Ports, func(p swarm.PortConfig) bool {
		return state.Ingress(p)
	})
}

// endpointState returns the state of a task for other nodes, or false if they do not need it.
func endpointState(t *state.Task, s *state.Service) (state.EndpointState, bool) {
	rank := state.Rank(t.Status.State)
	switch {
	case rank < state.Rank(swarm.TaskStateAssigned) || state.Terminal(t.Status.State):
		return "", false
	case t.Status.State != swarm.TaskStateRunning, t.Hook:
		return state.EndpointUp, true
	// Tasks of jobs receive connections until they complete.
	case state.Rank(t.DesiredState) > state.Rank(swarm.TaskStateComplete),
		s == nil && !t.Single(),
		s != nil && s.PendingDelete:
		return state.EndpointDraining, true
	}
	return state.EndpointServing, true
}

// hostname returns the container's host name, or "" if its template cannot be expanded, because then the node rejects
// the task.
func hostname(t *state.Task, n *state.Node, s *state.Service, c *swarm.ContainerSpec) string {
	if c == nil || c.Hostname == "" {
		return t.Hostname
	}
	var labels map[string]string
	if s != nil {
		labels = s.Spec.Labels
	}
	name, err := state.NewPlaceholders(t, labels, n.Description.Hostname, n.Description.Platform).Expand(c.Hostname)
	if err != nil {
		return ""
	}
	return name
}

func (b *endpointBody) value(knows func(string) bool) any {
	t := b.task
	e := state.Endpoint{
		TaskID:    t.ID,
		ServiceID: t.ServiceID,
		NodeID:    t.NodeID,
		Slot:      t.Slot,
		Name:      t.Name(),
		Hostname:  b.hostname,
		State:     b.state,
		WebAddr:   b.web,
		Addrs:     make(map[string][]netip.Addr, len(b.networks)),

		FormerPorts: b.former,
		Starting:    b.starting,
		Sole:        b.sole,
	}
	for _, l := range t.Networks {
		for _, p := range l.Addresses {
			e.Addrs[l.NetworkID] = append(e.Addrs[l.NetworkID], p.Addr())
		}
		if t.Single() && len(l.Aliases) > 0 {
			if e.Aliases == nil {
				e.Aliases = map[string][]string{}
			}
			e.Aliases[l.NetworkID] = l.Aliases
		}
	}
	e.Addrs, e.Aliases = only(e.Addrs, knows), only(e.Aliases, knows)
	return e
}

func (b *endpointBody) same(other body) bool {
	return b.state == other.(*endpointBody).state && b.sameButState(other)
}

func (b *endpointBody) sameButState(other body) bool {
	o, ok := other.(*endpointBody)
	if !ok || b.starting != o.starting || b.sole != o.sole {
		return false
	}
	return b.hostname == o.hostname && b.published == o.published && b.task.NodeID == o.task.NodeID &&
		b.task.Slot == o.task.Slot && b.task.ServiceID == o.task.ServiceID &&
		b.task.ServiceName == o.task.ServiceName && b.web == o.web && maps.Equal(b.former, o.former) &&
		slices.EqualFunc(b.task.Networks, o.task.Networks, func(x, y state.Attachment) bool {
			return x.NetworkID == y.NetworkID && slices.Equal(x.Addresses, y.Addresses)
		})
}

// share returns the task's entry for one network.
func (b *endpointBody) share(network string) sharedEndpoint {
	t := b.task
	e := sharedEndpoint{
		ID:       t.ID,
		Service:  t.ServiceID,
		Node:     t.NodeID,
		Slot:     t.Slot,
		Name:     sharedName(t),
		Hostname: b.hostname,
		State:    b.state,
		WebAddr:  b.web,
		Former:   b.former,
		Starting: b.starting,
		Sole:     b.sole,
	}
	for _, l := range t.Networks {
		if l.NetworkID == network {
			if t.Single() {
				e.Aliases = l.Aliases
			}
			for _, p := range l.Addresses {
				e.Addrs = append(e.Addrs, p.Addr())
			}
		}
	}
	return e
}

// sharedName returns a task's name without the ID at its end, which the share has anyway.
func sharedName(t *state.Task) string {
	if t.Single() {
		return t.Name()
	}
	return strings.TrimSuffix(t.Name(), t.ID)
}
