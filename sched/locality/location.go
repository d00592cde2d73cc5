package locality

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// Location is a node with data that a task should use.
type Location struct {
	Node *state.Node
	// Volume is the name of a volume, or a path.
	Volume string
	// With is the service that the data is shared with, or "" if it is the task's own.
	With string
}

// anyNode fills in the templates of a source whose node is not known.
var anyNode = &state.Node{}

func onNode(all []Location, n *state.Node) bool {
	return slices.ContainsFunc(all, func(at Location) bool { return at.Node == n })
}

// allowed returns the locations that satisfy a revision's constraints.
func allowed(r *Spec, all []Location) []Location {
	return slices.DeleteFunc(slices.Clone(all), func(at Location) bool { return !r.Allows(at.Node) })
}

func nodeNames(all []Location) string {
	var names []string
	for _, at := range all[:min(len(all), 5)] {
		names = append(names, at.Node.Name())
	}
	if len(all) > len(names) {
		names = append(names, fmt.Sprintf("%d more", len(all)-len(names)))
	}
	return strings.Join(names, ", ")
}

func (m *Map) holding(at Location) state.Holding { return m.inventory.Find(at.Node.ID, at.Volume) }

// hasData reports whether a node has a written volume with this name. n may be nil.
func (m *Map) hasData(n *state.Node, name string) bool {
	return n != nil && m.inventory.Find(n.ID, name).IsWritten()
}

// duplicates returns the written volumes with a name, each With the service for which it was created.
func (m *Map) duplicates(name string) (all []Location) {
	for _, h := range m.inventory.Named(name) {
		if h.IsWritten() {
			all = append(all, Location{h.Node, name, h.Service})
		}
	}
	return all
}

// VolumeOn returns a volume with data that a task of the revision would use on a node, or nil. n may be nil.
func (m *Map) VolumeOn(n *state.Node, r *Spec, t *state.Task) *state.Volume {
	if n == nil || len(n.Volumes) == 0 {
		return nil
	}

	for _, source := range r.volumes {
		if h := m.inventory.Find(n.ID, m.volumeName(source, n, t)); h.IsWritten() {
			return h.Volume
		}
	}
	return nil
}

// isMadeByHand reports whether a user has created a volume with `volume create`.
func isMadeByHand(h state.Holding) bool { return h.Service == "" && h.Slot == 0 }

func byCreation(a, b state.Holding) int { return a.Created.Compare(b.Created) }
