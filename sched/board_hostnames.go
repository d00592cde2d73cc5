package sched

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// hostnameFor returns Task.Hostname for a new task in a place: "" unless it belongs to a stack, and has data. A place
// keeps a name once it has one, so a deploy that leaves a volume out by mistake can be rolled back.
func (b *board) hostnameFor(s *serviceInfo, p state.Place) string {
	if !b.keepsHostnames(s) {
		return ""
	}

	name := s.service.Spec.Name
	if kept := b.cluster.KeptHostname(name, p); kept != "" {
		return kept
	}

	giver := state.HostnameGiver(s.tasksIn(p))
	switch {
	case giver != nil && giver.Hostname != "":
		return giver.Hostname
	case !b.writesData(s, giver):
		return ""
	case giver == nil:
		return state.FirstHostname(name, p)
	}

	if r := s.revisions[giver.SpecVersion]; r != nil {
		return giver.HostnameIn(&r.Spec)
	}
	return giver.DefaultHostname()
}

func (b *board) keepsHostnames(s *serviceInfo) bool {
	if s == nil || s.service == nil || s.service.Spec.Labels[state.LabelStack] == "" {
		return false
	}
	return b.cluster != nil
}

// writesData reports whether the tasks of a service write files that outlast them. last is the task that has run last
// in the place, or nil. Only its node knows of unnamed volumes.
func (b *board) writesData(s *serviceInfo, last *state.Task) bool {
	var paths []state.DataPath
	if last != nil && b.nodes[last.NodeID] != nil && b.nodes[last.NodeID].node != nil {
		for _, p := range b.nodes[last.NodeID].node.Paths {
			if p.Service != last.ServiceName {
				continue
			}
			if p.Provisional { // the next task gets its name before the node has the final answer
				p.Unused = false
			}
			paths = append(paths, p)
		}
	}

	return slices.ContainsFunc(state.DataOf(&s.service.Spec, paths), func(d state.Data) bool {
		return !d.ReadOnly && d.Kind != state.DataCache && d.Kind != state.DataDropped
	})
}

// inheritLate names a task that is about to get its node, if it was created before the swarm had the level for that.
func (b *board) inheritLate(t *state.Task) {
	if t.Hostname == "" && !t.Hook {
		t.Hostname = b.hostnameFor(b.services[t.ServiceID], t.Place())
	}
}
