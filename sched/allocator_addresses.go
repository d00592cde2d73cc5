package sched

import (
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// tasks allocates addresses for new tasks: for those not tried yet, or for all if something became free.
func (a *allocator) tasks() {
	b := a.b
	todo := b.toAllocate.newTasks
	if b.toAllocate.retryAll {
		todo = b.toAllocate.tasks
	}
	ids := sorted(todo)
	slices.SortFunc(ids, func(x, y string) int { return byAge(b.tasks[x].Task, b.tasks[y].Task) })
	if b.toAllocate.retryAll && a.lacksAddress {
		b.toPlace.retryAll = true
		a.lacksAddress = false
	}
	clear(b.toAllocate.newTasks)
	b.toAllocate.retryAll = false
	for _, id := range ids {
		t := b.tasks[id]
		a.draft.together()
		list, err := a.attach(t)
		if err != nil {
			if t.Status.Err != err.Error() {
				a.draft.setStatus(t.Task, swarm.TaskStateNew, t.StatusMessage(), reason.FromError(err))
			}
			continue
		}
		c := *t.Task
		c.Networks = list
		c.Status = swarm.TaskStatus{Timestamp: b.now, State: swarm.TaskStatePending, Message: "pending task scheduling"}
		c.Reasons = ""
		a.draft.put(&c)
		for _, l := range list {
			a.advance(l)
		}
	}
	clear(b.toAllocate.newTasks)
}

// advance moves the cursors past the allocated addresses.
func (a *allocator) advance(l state.Attachment) {
	for _, p := range a.b.networks[l.NetworkID].pools {
		for _, addr := range l.Addresses {
			if p.holds(addr.Addr()) {
				p.cursor = addr.Addr()
			}
		}
	}
}

// attach returns a task's attachments, with the addresses that it would get. They are in use once the task is drafted.
func (a *allocator) attach(t *taskInfo) ([]state.Attachment, error) {
	s := a.b.service(t.ServiceID)
	deleted := s.service == nil && !t.Single()
	if deleted || t.rev == nil {
		return nil, reason.Errorf("service %s is gone", t.ServiceName)
	}
	if why, blocked := a.blocked[s]; blocked {
		return nil, why.Err()
	}
	if state.OwnNetworkOf(&t.rev.Spec) != "" {
		return nil, nil // the node's engine assigns its addresses, if any
	}
	configs := state.Attachments(t.rev.Spec)
	in, err := a.needsIngress(configs, t.rev.Endpoint)
	if err != nil {
		return nil, err
	}
	if in != nil {
		configs = append(configs, swarm.NetworkAttachmentConfig{Target: in.network.ID})
	}
	var out []state.Attachment
	for _, c := range configs {
		n, err := a.network(c.Target)
		if err != nil {
			return nil, err
		}
		l := state.Attachment{NetworkID: c.Target, Aliases: slices.Clone(c.Aliases)}
		requested := func(p *pool) netip.Addr { return t.requestedAddr(c.Target, p) }
		if l.Addresses, err = a.nextAddrs(n, s, requested); err != nil {
			return nil, err
		}
		out = append(out, l)
	}
	return out, nil
}

// network returns a network that can allocate addresses.
func (a *allocator) network(id string) (*networkInfo, error) {
	n := a.b.networks[id]
	switch {
	case n == nil || n.network.PendingDelete:
		return nil, reason.Errorf("network %s does not exist: create it, or update the service", id)
	case !n.problem.Empty():
		return nil, n.problem.Err()
	case len(n.pools) == 0:
		return nil, reason.Errorf("network %s has no subnet yet", n.network.Spec.Name)
	}
	return n, nil
}

// needsIngress returns the ingress network if tasks are attached to it, too: when a port is published on all nodes,
// when they have no network at all, and when host-mode ports lead to tasks whose own networks are all internal.
func (a *allocator) needsIngress(configs []swarm.NetworkAttachmentConfig, e *swarm.EndpointSpec) (*networkInfo, error) {
	published, host := publishes(e)
	internal := true
	for _, c := range configs {
		if n := a.b.networks[c.Target]; n != nil && !n.network.Spec.Internal {
			internal = false
		}
	}
	published = published || (internal && host && len(configs) > 0)
	if !published && len(configs) > 0 {
		return nil, nil
	}
	in := a.b.ingress
	switch {
	case in == nil && published:
		return nil, reason.Errorf("there is no ingress network for the published ports: create one with --ingress")
	case in == nil:
		return nil, reason.Errorf("there is no ingress network to give the task a way outside: create one with " +
			"--ingress, or attach the service to a network")
	case slices.ContainsFunc(configs, func(c swarm.NetworkAttachmentConfig) bool { return c.Target == in.network.ID }):
		return nil, nil
	}
	return in, nil
}

// nextAddrs returns an address of each family that the network has, with the length of its subnet's prefix. If had
// returns an address, the owner already has it, and keeps it. If a family has several subnets, the first with a free
// address is used. The owner is the service s, or one of its tasks.
func (a *allocator) nextAddrs(i *networkInfo, s *serviceInfo, had func(*pool) netip.Addr) ([]netip.Prefix, error) {
	free := func(p *pool) netip.Addr {
		addr, _ := p.next(a.b.now, a.reserved(i, s)...)
		return addr
	}
	var out []netip.Prefix
	for _, four := range []bool{true, false} {
		pools := i.family(four)
		addr := firstOf(pools, had)
		if !addr.IsValid() {
			addr = firstOf(pools, free)
		}
		if addr.IsValid() {
			out = append(out, addr)
		} else if len(pools) > 0 {
			return nil, a.exhausted(i, pools)
		}
	}
	return out, nil
}

// exhausted returns the error for a network without free addresses. If some are in their cooldown, waiting tasks are
// tried again at its end.
func (a *allocator) exhausted(i *networkInfo, pools []*pool) error {
	used, cooling := 0, 0
	for _, p := range pools {
		used += len(p.used)
		cooling += len(p.cooling)
		at := p.endCooldowns(a.b.now)
		if !at.IsZero() && (a.cooldownEnd.IsZero() || at.Before(a.cooldownEnd)) {
			a.cooldownEnd = at
		}
	}
	if cooling > 0 {
		return reason.Errorf("network %s has no free address: %d in use, %d used until a moment ago and free again "+
			"after %s: wait, or use a network with a larger subnet",
			i.name(), used, cooling, cooldownTime)
	}
	return reason.Errorf("network %s has no free address: all %d are in use: remove tasks, or use a network with a "+
		"larger subnet", i.name(), used)
}

// endCooldowns marks waiting tasks to be tried again when the cooldown of an address is over.
func (a *allocator) endCooldowns() {
	if !a.cooldownEnd.IsZero() && !a.cooldownEnd.After(a.b.now) {
		a.cooldownEnd = time.Time{}
		a.b.toAllocate.retryAll = true
	}
}

// requestedAddr returns the address in a subnet that a user has requested for a task, or an invalid one.
func (i *taskInfo) requestedAddr(network string, p *pool) netip.Addr {
	for _, l := range i.Networks {
		for _, a := range l.Addresses {
			if l.NetworkID == network && p.used[a.Addr()] == i.ID {
				return a.Addr()
			}
		}
	}
	return netip.Addr{}
}

// publishes reports which kinds of published ports there are.
func publishes(e *swarm.EndpointSpec) (ingress, host bool) {
	if e == nil {
		return false, false
	}
	for _, p := range e.Ports {
		if state.Ingress(p) {
			ingress = true
		} else {
			host = true
		}
	}
	return ingress, host
}

// firstOf returns the first address that ask finds in one of the pools, with the length of its subnet's prefix.
func firstOf(pools []*pool, ask func(*pool) netip.Addr) netip.Prefix {
	for _, p := range pools {
		if a := ask(p); a.IsValid() {
			return netip.PrefixFrom(a, p.subnet.Bits())
		}
	}
	return netip.Prefix{}
}
