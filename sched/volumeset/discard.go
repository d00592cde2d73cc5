package volumeset

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// Without returns a copy of a set without the volumes that are removed with their stack, or nil if it has none of them.
// goes reports whether a node's volume is one. The nodes delete the snapshots of a set that loses its last volume, and
// a former holder makes no fork of a volume that it has to delete. The set must not be changing its holder.
func Without(old *state.VolumeSet, goes func(nodeID, volume string) bool) *state.VolumeSet {
	s := old.Clone()
	s.Volumes = slices.DeleteFunc(s.Volumes, func(name string) bool { return goes(s.Holder, name) })
	for i := range s.Former {
		f := &s.Former[i]
		f.Volumes = slices.DeleteFunc(f.Volumes, func(name string) bool { return goes(f.Node, name) })
	}
	if state.SameJSON(old, s) {
		return nil
	}
	s.Former = slices.DeleteFunc(s.Former, func(f state.FormerHolder) bool { return len(f.Volumes) == 0 })
	if len(s.Volumes) == 0 && len(old.Volumes) > 0 {
		dissolve(s)
	}
	for _, f := range old.Former {
		if s.FormerOn(f.Node) == nil && !slices.Contains(slices.Concat(s.Keepers, s.Retired), f.Node) {
			s.Retired = append(s.Retired, f.Node) // it still has the snapshots that it took
		}
	}
	return s
}
