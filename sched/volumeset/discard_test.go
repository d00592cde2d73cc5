package volumeset

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
)

func TestWithout(t *testing.T) {
	set := &state.VolumeSet{
		Volumes: []string{"data", "shared"}, Holder: "n1", Keepers: []string{"n2"},
		Former: []state.FormerHolder{{Node: "n3", Volumes: []string{"data"}, Fork: true}},
	}
	if got := Without(set, func(node, _ string) bool { return node == "n2" }); got != nil {
		t.Errorf("a duplicate on another node has changed the set: %+v", got)
	}
	rest := Without(set, func(_, volume string) bool { return volume == "data" })
	if len(rest.Volumes) != 1 || len(rest.Keepers) != 1 || len(rest.Former) != 0 {
		t.Errorf("with a volume that stays: %+v", rest)
	}
	none := Without(set, func(_, _ string) bool { return true })
	if diff := cmp.Diff([]string{"n1", "n2", "n3"}, none.Retired); diff != "" || len(none.Volumes) > 0 {
		t.Errorf("without volumes: %+v\n%s", none, diff)
	}
}
