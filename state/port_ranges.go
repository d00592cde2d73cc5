package state

import (
	"slices"

	"github.com/meshswarm/meshswarm/state/portrange"
)

// Log entries and snapshots have the lists of ports in the short form of package portrange. Objects in memory always
// list single ports.

// packed returns an object as entries and snapshots have it.
func packed(o Object) Object { return withPorts(o, portrange.Pack) }

// unpacked reverses packed, for an entry or a snapshot that was written at a level.
func unpacked(o Object, level int) Object {
	if level < firstPackedLevel {
		return o
	}
	return withPorts(o, portrange.Unpack)
}

// withPorts returns an object with all its lists of published ports converted. It shares everything else with o.
func withPorts(o Object, convert portrange.Convert) Object {
	switch o := o.(type) {
	case *Service:
		s := *o
		s.Spec = *convert.Spec(&o.Spec)
		s.PreviousSpec = convert.Spec(o.PreviousSpec)
		s.Endpoint.Spec.Ports = convert(o.Endpoint.Spec.Ports)
		s.Endpoint.Ports = convert(o.Endpoint.Ports)
		return &s
	case *Revision:
		r := *o
		r.Endpoint = convert.Endpoint(o.Endpoint)
		return &r
	case *Deploy:
		d := *o
		d.Services = slices.Clone(o.Services)
		for i := range d.Services {
			d.Services[i].Spec = *convert.Spec(&o.Services[i].Spec)
		}
		if o.Run != nil {
			d.Run = new(*o.Run)
			d.Run.Changes = slices.Clone(o.Run.Changes)
			for i, c := range o.Run.Changes {
				d.Run.Changes[i].Before = convert.Spec(c.Before)
			}
		}
		return &d
	}
	return o
}
