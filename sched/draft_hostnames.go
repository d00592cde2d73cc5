package sched

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// keepHostname drafts the record of a place's host name, before one of its tasks is removed. The data may outlast the
// tasks, as after `stack rm` or scaling down.
func (d *draft) keepHostname(t *state.Task) {
	b, p := d.b, t.Place()
	s := b.services[t.ServiceID]
	if t.Hook || !b.keepsHostnames(s) || b.isSetAside(b.cluster) {
		return
	}

	service := s.service.Spec.Name
	name := b.hostnameFor(s, p)
	if name == "" || name == state.FirstHostname(service, p) || name == b.cluster.KeptHostname(service, p) {
		return
	}

	kept := state.KeptHostname{Service: service, Slot: p.Slot, NodeID: p.NodeID, Hostname: name}
	all := append(slices.Clone(b.cluster.KeptHostnames), kept)

	c := *b.cluster
	c.KeptHostnames = all[max(0, len(all)-state.MaxKeptHostnames):]
	d.put(&c)
}
