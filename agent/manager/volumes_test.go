package manager

import (
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestAfterRemoval(t *testing.T) {
	onHolder := state.VolumeCopy{Node: "a", Snapshot: "1"}
	offSite := state.VolumeCopy{Node: state.OffSite, Snapshot: "1"}
	backedUp := state.VolumeSet{BackupOnly: true, Copies: []state.VolumeCopy{onHolder, offSite}}

	for name, c := range map[string]struct {
		set    state.VolumeSet
		caller string
		leaves bool
	}{
		"backed up":        {backedUp, "a", true},
		"by another node":  {backedUp, "b", false},
		"not uploaded yet": {state.VolumeSet{BackupOnly: true, Copies: []state.VolumeCopy{onHolder}}, "a", false},
		"replicated":       {state.VolumeSet{Copies: backedUp.Copies}, "a", false},
	} {
		set := c.set
		set.ID, set.Holder, set.Epoch, set.Volumes = "set", "a", 1, []string{"data"}
		store := state.New()
		if err := store.Apply(1, state.Batch{Ops: []state.Op{{Action: state.Create, Object: &set}}}); err != nil {
			t.Fatal(err)
		}

		if ops := afterRemoval(store.View(), c.caller, "data"); (len(ops) > 0) != c.leaves {
			t.Errorf("%s: got %d changes, want the volume to leave its set: %t", name, len(ops), c.leaves)
		}
	}
}
