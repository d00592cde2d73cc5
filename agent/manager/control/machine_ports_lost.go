package control

import (
	"context"
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// This file keeps a service from before level 7 from losing a port of its machine that the nodes have seen it use. A
// deploy is refused, unless its user accepts the loss. An update and a stack's rollback cannot say so, and therefore
// leave the service open.

// maxServicesAsked limits the services about which the nodes are asked at once.
const maxServicesAsked = 16

// HasOpenMachines reports whether a deploy would close the machines of any service.
func HasOpenMachines(v state.View) bool {
	return slices.ContainsFunc(v.Services(), isStillOpen)
}

// isStillOpen reports whether a deploy would close the machines of a service, which may be nil.
func isStillOpen(s *state.Service) bool {
	return s != nil && s.Machine.ClosedFrom == 0 && visibleService(s)
}

// lostPorts returns what the services that are still open would lose with new specs. It asks no node about others.
func (b *Backend) lostPorts(v state.View, specs ...*swarm.ServiceSpec) []api.LostPorts {
	lost := make([]api.LostPorts, len(specs))
	var asking errgroup.Group
	asking.SetLimit(maxServicesAsked)
	for i, spec := range specs {
		old := v.ServiceByName(spec.Name)
		if !isStillOpen(old) {
			continue
		}

		lost[i] = api.LostPorts{Service: spec.Name, Remedy: api.MachineRemedy(spec, b.scope != nil)}
		asking.Go(func() error {
			used, _ := b.askNodes(context.Background(), v, old) // it has its own time limit
			lost[i].Ports, _ = machinePorts(slices.DeleteFunc(used, func(r api.RefusedDestination) bool {
				isApproved := b.scope == nil || opensPort(&old.Spec, r)
				return !r.StillOpen || (isApproved && opensPort(spec, r))
			}))
			return nil
		})
	}
	_ = asking.Wait() // they return no errors

	return slices.DeleteFunc(lost, func(l api.LostPorts) bool { return len(l.Ports) == 0 })
}

// opensPort reports whether a spec certainly opens a port of the machine. Only the node knows its other addresses and
// its names.
func opensPort(spec *swarm.ServiceSpec, used api.RefusedDestination) bool {
	entries := machineEntries(spec)
	for _, address := range []string{egress.HostGateway, used.Host} {
		if slices.Contains(entries, egress.HostEntry(address)) {
			return true
		}
	}

	addr, err := netip.ParseAddr(used.Host)
	list := egress.In(spec.Labels)
	return err == nil && list != nil && list.Allows(egress.Target{Addr: addr, Port: used.Port})
}

// dryRunPorts is lostPorts for the listed services of a dry run.
func (b *Backend) dryRunPorts(before, after state.View, listed []string) []api.LostPorts {
	var specs []*swarm.ServiceSpec
	for _, name := range sortedSet(listed) {
		if s := after.ServiceByName(name); s != nil {
			specs = append(specs, &s.Spec)
		}
	}
	return b.lostPorts(before, specs...)
}

// checkLostPorts refuses a deploy that would close a port which is in use.
func (b *Backend) checkLostPorts(req api.DeployRequest) (refused []refusal) {
	if req.ClosesPorts || req.Restores != 0 {
		return nil
	}
	_, v, err := b.View()
	if err != nil {
		return []refusal{{err: err}}
	}

	var specs []*swarm.ServiceSpec
	for i := range req.Services {
		specs = append(specs, &req.Services[i].Spec)
	}

	for _, l := range b.lostPorts(v, specs...) {
		refused = append(refused, refusal{l.Service, apierr.Invalid("%s", l.Refusal())})
	}
	return refused
}

// mustClose reports whether a deploy has been told to close the machines of a service, so that it is not needless.
func mustClose(v state.View, req api.DeployRequest) bool {
	return req.ClosesPorts && slices.ContainsFunc(req.Listed, func(l state.ListedService) bool {
		return isStillOpen(v.ServiceByName(l.Name))
	})
}

// sparingPorts returns the Backend for the update of a service outside a deploy.
func (b *Backend) sparingPorts(id string, spec swarm.ServiceSpec) (*Backend, error) {
	_, v, err := b.View()
	if err != nil || b.isPartOfDeploy {
		return b, err
	}
	old, err := FindService(v, id)
	if err != nil {
		return nil, err
	}

	spec.Name = old.Spec.Name
	lost := b.lostPorts(v, &spec)
	if len(lost) == 0 {
		return b, nil
	}
	if !b.mayStayOpen(&spec, &old.Spec) {
		return nil, apierr.Invalid("%s", lost[0].Refusal())
	}

	b = new(*b)
	b.sparesPorts = true
	return b, nil
}

// leavesOpen reports whether an update leaves a service open that is still so.
func (b *Backend) leavesOpen(s, old *state.Service) bool {
	return (b.sparesPorts || b.restoring) && b.mayStayOpen(&s.Spec, &old.Spec)
}

// mayStayOpen is false if a deployer adds an entry, because all entries of an open service count as approved.
func (b *Backend) mayStayOpen(spec, old *swarm.ServiceSpec) bool {
	had := sortedSet(machineEntries(old))
	return b.scope == nil || slices.Equal(had, sortedSet(had, machineEntries(spec)))
}
