package siteguard

import (
	"fmt"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// loopback is the address of a published port that a rollback keeps closed.
const loopback = "127.0.0.1"

// KeepClosed changes the specs of a rollback, so that they open no way to a guarded port that is closed now. A site
// gets the port's guards, and a published port keeps its addresses, or gets the loopback address. It returns a note for
// each. after has the specs already.
//
// If the rollback leaves no guard on the port, there is none to copy, and the specs stay as they are.
func KeepClosed(now, after Swarm, specs ...*swarm.ServiceSpec) (notes []string) {
	if !after.HasGuards() {
		return nil
	}

	present, restored := now.table(), after.table()
	k := keeper{before: now, after: after.clone(), mayChange: func(string) bool { return true }}
	for _, spec := range specs {
		is := now.portsOf(spec.Name, present)
		for _, b := range after.portsOf(spec.Name, restored).bypasses() {
			switch {
			case b.to.by == nil:
			case b.site == nil:
				notes = append(notes, keepAddresses(spec, b.published, is)...)
			case !b.site.Legacy && !is.isOpenAt(b):
				notes = append(notes, k.guard(b)...)
			}
		}
		SetSites(spec, k.after.Services[spec.Name].Sites)
	}
	return notes
}

// guard gives the site of a bypass the guards that it lacks, if it can name them.
func (k keeper) guard(b bypass) (note []string) {
	l := Loss{Host: b.site.Host, Path: b.path, Was: b.to.by, Now: b.site}
	l.guards = slices.DeleteFunc(slices.Clone(guards), func(g *guard) bool { return !l.Was.has(g) })
	if !k.canAdd(l) {
		return nil
	}

	k.add(l)
	return []string{fmt.Sprintf("%s gets the %s of %s, which guards its port; to open it, deploy it with the option "+
		"public", l.URL(), l.Options(), l.Was.Route())}
}

// keepAddresses gives a published port of a spec the addresses that it has now.
func keepAddresses(spec *swarm.ServiceSpec, port swarm.PortConfig, now servicePorts) (note []string) {
	addresses, isPublished := now.publishes(port)
	switch {
	case isPublished && addresses == "":
		return nil
	case port.PublishedPort == 0: // it cannot have an address
		isSame := func(p swarm.PortConfig) bool { return p == port }
		endpoint := *spec.EndpointSpec
		endpoint.Ports = slices.DeleteFunc(slices.Clone(endpoint.Ports), isSame)
		spec.EndpointSpec = &endpoint
		return []string{fmt.Sprintf("port %d of service %s stays unpublished, because it is guarded", port.TargetPort,
			spec.Name)}
	case !isPublished:
		addresses = loopback
	}

	spec.Labels = maps.Clone(spec.Labels) // it has the sites, and may be shared
	spec.Labels[state.LabelPublish+state.PortName(port)] = addresses
	if addresses == state.AllAddresses {
		return nil
	}
	return []string{fmt.Sprintf("port %s of service %s opens only at %s, because port %d is guarded; to open it to "+
		"everybody, publish it at %s", state.PortName(port), spec.Name, addresses, port.TargetPort, state.AllAddresses)}
}

// publishes reports whether the service publishes the same target under the same number, and at which addresses.
func (s Service) publishes(port swarm.PortConfig) (addresses string, ok bool) {
	isSame := func(p swarm.PortConfig) bool {
		return p.PublishedPort == port.PublishedPort && p.TargetPort == port.TargetPort
	}
	if !slices.ContainsFunc(s.published(), isSame) {
		return "", false
	}
	return s.addressesOf(port), true
}

// isOpenAt reports whether the service can be reached without a guard in the way of a bypass from another moment.
func (p servicePorts) isOpenAt(b bypass) bool {
	if b.site == nil {
		addresses, isPublished := p.publishes(b.published)
		return isPublished && (addresses == "" || addresses == state.AllAddresses)
	}

	r := p.table.find(b.site.Host, b.path)
	return r != nil && r.Service == b.site.Service && r.Port == b.site.Port && !r.Guards.Any()
}
