package control

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestPlaceableOverride(t *testing.T) {
	type named func(*swarm.Placement) func(*state.Node) bool
	anywhere := func(*swarm.Placement) func(*state.Node) bool { return func(*state.Node) bool { return true } }
	old, now := &state.Revision{SpecVersion: 1}, &state.Revision{SpecVersion: 2}
	now.Spec.Placement = &swarm.Placement{Constraints: []string{"node.id==other"}}
	for want, values := range map[bool][]any{true: {anywhere, named(anywhere)}, false: {nil, named(nil), func() {}}} {
		for _, v := range values {
			if got := (Overrides{Placeable: v}).upToDate(old, now)(&state.Node{ID: "n"}); got != want {
				t.Errorf("with a %T, the task is up to date: %t", v, got)
			}
		}
	}
}
