package state_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// storeWithSets has the set "other" in its own off-site store, and more sets than fit into one batch in "shared".
func storeWithSets(t *testing.T, level int) (*state.Store, state.Propose) {
	t.Helper()
	store := state.New()
	propose := func(_ context.Context, b state.Batch) (uint64, error) {
		return store.Index() + 1, store.Apply(store.Index()+1, b)
	}

	ops := []state.Op{{Action: state.Create, Object: &state.Cluster{ID: "c", Level: level}}}
	add := func(id, secret string) {
		ops = append(ops, state.Op{Action: state.Create, Object: &state.VolumeSet{
			ID: id, Holder: "holder", Epoch: 1, OffSiteSecret: secret, Status: state.HolderStatus{Final: "last"},
			Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: "last"}},
		}})
	}
	add("other", "own")
	for i := range 250 {
		add(fmt.Sprint(i), "shared")
	}

	if _, err := propose(t.Context(), state.Batch{Ops: ops, Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	return store, propose
}

func TestLossConcernsAllSetsOfItsStore(t *testing.T) {
	for level, want := range map[int]int{state.Oldest: 0, state.Level: 250} {
		store, propose := storeWithSets(t, level)
		seenByBoth := store.View()
		for range 2 {
			err := state.UpdateVolumeSets(t.Context(), store, propose, time.Now(), seenByBoth.NoteStoreLoss("shared"))
			if err != nil {
				t.Fatal(err)
			}
		}

		lost := 0
		for _, s := range store.View().VolumeSets() {
			if s.StoreLosses == 1 && s.MayBeLost(state.OffSite) && !s.HasFinal(state.OffSite) {
				lost++
			}
		}
		if lost != want {
			t.Errorf("at level %d, %d sets count one loss, want %d", level, lost, want)
		}
	}
}

func TestOnlyALaterUploadConfirmsACopy(t *testing.T) {
	store, _ := storeWithSets(t, state.Level)
	s := store.View().VolumeSet("other").Clone()
	s.StoreLosses = 2

	for begunAt, want := range map[uint64]string{1: "", 2: "newer"} {
		report := state.VolumeSetReport{
			Epoch: 1, Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: "newer", StoreLosses: begunAt}},
		}
		after := s.WithReport("holder", report, time.Now())

		if got := after.ConfirmedCopy(state.OffSite).Snapshot; got != want {
			t.Errorf("an upload that began after %d of 2 losses confirms %q, want %q", begunAt, got, want)
		}
		if got := after.Copy(state.OffSite).Snapshot; got != "newer" {
			t.Errorf("a restore would look for %q, want the reported snapshot", got)
		}
	}
}

func TestSnapshotsOnNodesAreNeededAfterALoss(t *testing.T) {
	s := &state.VolumeSet{BackupOnly: true, Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: "last"}}}

	for losses, want := range map[uint64]bool{0: true, 1: false} {
		s.StoreLosses = losses
		if got := s.HasSpareSnapshots(); got != want {
			t.Errorf("after %d losses, HasSpareSnapshots() = %t, want %t", losses, got, want)
		}
	}
}

func TestOnlyTheHolderReportsALoss(t *testing.T) {
	store, _ := storeWithSets(t, state.Level)

	for _, c := range []struct {
		node   string
		report state.VolumeSetReport
		want   bool
	}{
		{"holder", state.VolumeSetReport{Set: "other", Epoch: 1, StoreLosses: 1}, true},
		{"holder", state.VolumeSetReport{Set: "other", Epoch: 1}, false},
		{"holder", state.VolumeSetReport{Set: "other", StoreLosses: 1}, false},
		{"holder", state.VolumeSetReport{Set: "removed", Epoch: 1, StoreLosses: 1}, false},
		{"keeper", state.VolumeSetReport{Set: "other", Epoch: 1, StoreLosses: 1}, false},
	} {
		if got := store.View().IsNewStoreLoss(c.node, c.report); got != c.want {
			t.Errorf("IsNewStoreLoss(%q, %+v) = %t, want %t", c.node, c.report, got, c.want)
		}
	}
}
