package dispatch

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// storeFile describes an off-site store.
const storeFile = snapshottest.Key + "directory=/backups"

// grantOf returns a set's credentials for that store.
func grantOf(t *testing.T, c *state.Cluster, set string, keying snapshot.Keying) []byte {
	t.Helper()
	store, err := snapshot.ParseOffSiteOf([]byte(storeFile), c.ID, c.Generation())
	if err != nil {
		t.Fatal(err)
	}
	return store.Grant(set, keying)
}

// TestVolumeSets: a node gets the sets in which it has a part. Only the holder reports as such, and gets the secret.
func TestVolumeSets(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	holder, keeper := f.startNode("n1", m), f.startNode("n2", m)
	f.becomes("n1", swarm.NodeStateReady)
	f.becomes("n2", swarm.NodeStateReady)
	f.create(&state.Secret{ID: "key", Spec: swarm.SecretSpec{Data: []byte(storeFile)}},
		&state.VolumeSet{ID: "set", Holder: "n1", Epoch: 1, Keepers: []string{"n2"}, OffSiteSecret: "key"})
	sets := func(n *node) map[string]state.VolumeSet { n.mu.Lock(); defer n.mu.Unlock(); return n.last.VolumeSets }
	polltest.Until(t, "the set on both nodes", func() bool { return len(sets(holder)) == 1 && len(sets(keeper)) == 1 })

	request := ContentRequest{Kind: state.KindVolumeSet, ID: "set"}
	grant := grantOf(t, f.store.View().Cluster(), "set", snapshot.SharedKey)
	if c, err := holder.client.Content(t.Context(), request); err != nil || !bytes.Equal(c.Data, grant) {
		t.Errorf("the holder: %q, %v", c.Data, err)
	}
	if _, err := keeper.client.Content(t.Context(), request); !errors.Is(err, rpc.ErrForbidden) {
		t.Errorf("the keeper: %v", err)
	}
	for size, n := range []*node{holder, keeper} {
		report := state.VolumeSetReport{Set: "set", Epoch: 1, Status: &state.HolderStatus{Size: int64(size + 1)}}
		if err := n.client.ReportVolumeSet(t.Context(), report); err != nil {
			t.Fatal(err)
		}
	}
	if size := f.store.View().VolumeSet("set").Status.Size; size != 1 {
		t.Errorf("size %d, want the holder's", size)
	}
	stopping := state.VolumeSetReport{Set: "set", Epoch: 1, Status: &state.HolderStatus{Size: 1, Stopping: true}}
	if err := holder.client.ReportVolumeSet(t.Context(), stopping); err != nil {
		t.Fatal(err)
	}
	if !f.store.View().VolumeSet("set").Status.Stopping {
		t.Error("the holder's stop is not stored")
	}
	change(f, f.store.View().VolumeSet("set").Clone(), func(s *state.VolumeSet) {
		s.Change = &state.HolderChange{Kind: state.ChangeFailover, To: "n2", Source: "n2"}
	})
	if _, err := keeper.client.Content(t.Context(), request); err != nil {
		t.Errorf("the target of a failover: %v", err)
	}
	contact := state.VolumeSetReport{Set: "set", Epoch: 1, Contact: &state.KeeperContact{Restart: "1"}}
	if err := keeper.client.ReportVolumeSet(t.Context(), contact); err != nil {
		t.Fatal(err)
	}
	if stored := f.store.View().VolumeSet("set").Contacts; len(stored) != 1 {
		t.Errorf("the stored contacts are %+v, want the keeper's", stored)
	}
	fault := reason.Sprintf("it cannot read %s", reason.Private("a file"))
	marked := state.VolumeSetReport{Set: "set", Epoch: 1, Fault: fault.String(), Reasons: reason.TableOf(fault)}
	if err := holder.client.ReportVolumeSet(t.Context(), marked); err != nil {
		t.Fatal(err)
	}
	if stored := f.store.View().VolumeSet("set").Reasons; stored != marked.Reasons {
		t.Errorf("the table is %q, want %q", stored, marked.Reasons)
	}
	change(f, f.store.View().VolumeSet("set").Clone(), func(s *state.VolumeSet) { s.Keepers, s.Change = nil, nil })
	polltest.Until(t, "the set only on the holder", func() bool {
		return len(sets(keeper)) == 0 && sets(holder)["set"].Status.Size == 1
	})
}

// A restored swarm may be a drill: its holders only read the off-site store, until a node of the backup returns.
func TestRestoredSwarmOnlyReads(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	holder := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	f.create(&state.Secret{ID: "key", Spec: swarm.SecretSpec{Data: []byte(storeFile)}},
		&state.VolumeSet{ID: "set", Holder: "n1", Epoch: 1, OffSiteSecret: "key"})
	restoredAt := func(at time.Time) {
		change(f, f.store.View().Cluster().Clone(), func(c *state.Cluster) {
			c.Spec.Labels = map[string]string{state.LabelRestored: at.Format(time.RFC3339Nano)}
		})
		holder.client.Refresh()
	}
	granted := func() string {
		c, _ := holder.client.Content(t.Context(), ContentRequest{Kind: state.KindVolumeSet, ID: "set"})
		return string(c.Data)
	}
	grant := grantOf(t, f.store.View().Cluster(), "set", snapshot.SharedKey)
	joined := f.store.View().Node("n1").CreatedAt
	restoredAt(joined)
	if ops := endDrill(f.store.View().Cluster(), f.store.View().Node("n1")); len(ops) > 0 ||
		granted() != string(snapshot.ReadOnly(grant)) {
		t.Errorf("a node that has joined since the restore gets %q, and causes %v", granted(), ops)
	}
	restoredAt(joined.Add(time.Second))
	change(f, f.store.View().Node("n1").Clone(), func(n *state.Node) { n.Status.State = swarm.NodeStateUnknown })
	polltest.Until(t, "the store for writing, by a new generation", func() bool {
		c := f.store.View().Cluster()
		return c.Generation() != "" && granted() == string(grantOf(t, c, "set", snapshot.SharedKey))
	})
}

// A holder never gets the user's key.
func TestGrantedOffSite(t *testing.T) {
	t.Parallel()
	file := []byte(storeFile)
	cluster, swarmStore := &state.Cluster{ID: "swarm"}, state.CopyPolicy{OffSite: state.SwarmStore}
	sharedKey := grantOf(t, cluster, "s", snapshot.SharedKey)
	ownKey := grantOf(t, cluster, "s", snapshot.OwnKey)
	for name, c := range map[string]struct {
		volumes bool
		set     state.VolumeSet
		want    []byte
	}{
		"the shared key":    {false, state.VolumeSet{OffSiteSecret: "own"}, sharedKey},
		"a new set":         {false, state.VolumeSet{OffSiteSecret: "own", OwnKey: true}, ownKey},
		"the swarm's store": {true, state.VolumeSet{Policy: swarmStore, OwnKey: true}, ownKey},
		"it has no volumes": {false, state.VolumeSet{Policy: swarmStore, OwnKey: true}, nil},
	} {
		c.set.ID, c.set.Holder = "s", "n1"
		store := state.New()
		err := store.Apply(1, state.Batch{Ops: []state.Op{
			{Action: state.Create, Object: &state.Cluster{
				ID: "swarm", Backups: &state.Backups{Store: file, Volumes: c.volumes},
			}},
			{Action: state.Create, Object: &state.Secret{ID: "own", Spec: swarm.SecretSpec{Data: file}}},
			{Action: state.Create, Object: &c.set},
		}})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := grantedOffSite(store.View(), "n1", "s"); string(got.Data) != string(c.want) {
			t.Errorf("%s: got %s, %v", name, got.Data, err)
		}
		if got, err := grantedOffSite(store.View(), "n2", "s"); err == nil {
			t.Errorf("%s: another node gets %s", name, got.Data)
		}
	}
}
