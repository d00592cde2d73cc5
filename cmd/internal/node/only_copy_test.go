package node

import (
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestOnlyCopyOnDrainedNode(t *testing.T) {
	type set = state.VolumeSet
	const none, waits = "not the only copy", ""
	other := func(c state.VolumeCopy) func(*set) {
		return func(s *set) { s.Keepers, s.Copies = append(s.Keepers, "k"), append(s.Copies, c) }
	}
	offSite := func(s *set) { s.Copies = append(s.Copies, state.VolumeCopy{Node: state.OffSite, Snapshot: "1"}) }
	failing := state.VolumeCopy{Node: "k", Err: "full"}
	noNode := func(s *set) { s.Problem = "has no nodes" }
	for name, c := range map[string]struct {
		changes []func(*set)
		want    string
	}{
		"another keeper has one":  {[]func(*set){other(state.VolumeCopy{Node: "k", Snapshot: "1"})}, none},
		"another keeper gets one": {[]func(*set){other(state.VolumeCopy{Node: "k"}), offSite}, waits},
		"that fails":              {[]func(*set){other(failing)}, "cannot be copied: full"},
		"no node is left":         {[]func(*set){noNode}, "has no nodes"},
		"only the off-site store": {[]func(*set){noNode, offSite}, none},
		"the volume arrives":      {[]func(*set){func(s *set) { s.Arriving = true }}, waits},
		"its holder is down":      {[]func(*set){func(s *set) { s.Holder = "down" }}, "is on a node that is down"},
		"the node has none":       {[]func(*set){func(s *set) { s.Copies = nil }}, none},
		"replication is off":      {[]func(*set){func(s *set) { s.Policy.Every = 0 }}, none},
	} {
		s := &set{
			Holder: "h", Keepers: []string{"n"}, Policy: state.CopyPolicy{Copies: 1, Every: 1},
			Copies: []state.VolumeCopy{{Node: "n", Snapshot: "1"}},
		}
		for _, change := range c.changes {
			change(s)
		}
		got := none
		if hasOnlyCopy(s, "n") {
			got = newOnlyCopy(s, "n", s.Holder == "h").obstacle
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
