package agent

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/state"
)

// A repair that drops changes needs consent, and leaves a record. One that drops none needs and leaves neither.
func TestRepairNeedsConsent(t *testing.T) {
	m := lostManager(t)
	recorded := func() *api.LostChanges {
		t.Helper()
		found, err := raft.Salvage(m.settings.Path(datadir.Raft), m.seal)
		if err != nil {
			t.Fatal(err)
		}
		return api.LostChangesOf(found.Store.View().Cluster().Spec.Labels)
	}
	if err := m.forceNewCluster(t.Context(), refuseLoss); err != nil || recorded() != nil {
		t.Fatalf("without damage: %v, %v", err, recorded())
	}

	log := m.settings.Path(datadir.Raft, "raft.db")
	if err := os.WriteFile(log, []byte("no log"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := m.forceNewCluster(t.Context(), refuseLoss)
	if !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "would drop any changes made since 2") {
		t.Errorf("without consent: %v", err)
	}
	if left, _ := os.ReadFile(log); string(left) != "no log" || m.member.ForcingNewCluster {
		t.Error("the refused repair has begun")
	}
	if err := m.forceNewCluster(t.Context(), acceptLoss); err != nil {
		t.Fatal(err)
	}
	if lost := recorded(); lost == nil || !lost.Uncertain {
		t.Errorf("recorded %v", lost)
	}
}

func TestLossesAddUp(t *testing.T) {
	c := &state.Cluster{}
	for day, count := range []uint64{3, 4} {
		since := time.Date(2026, 5, day+1, 0, 0, 0, 0, time.UTC)
		op, err := recordLoss(c, api.LostChanges{Count: count, Since: since})
		if err != nil {
			t.Fatal(err)
		}
		c = op.Object.(*state.Cluster)
	}
	if got := api.LostChangesOf(c.Spec.Labels).String(); got != "7 changes made since 2026-05-01 00:00:00 UTC" {
		t.Error(got)
	}
}
