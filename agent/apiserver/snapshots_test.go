package apiserver

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/state"
)

// TestSnapshotsOfRemovedVolume: what `volume snapshots` lists can be restored, also after its volume has left the set.
func TestSnapshotsOfRemovedVolume(t *testing.T) {
	ctx, repo := t.Context(), snapshot.OpenDir(t.TempDir(), "set")
	w, err := repo.NewWriter(ctx, "")
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := errors.Join(w.Entry(&snapshot.Entry{Path: "old", Type: snapshot.Dir}), w.End()); err != nil {
		t.Fatal(err)
	}
	h, err := w.Commit(snapshot.Header{Epoch: 1, Time: time.Now(), Volumes: []snapshot.Volume{{Name: "old"}}})
	if err != nil {
		t.Fatal(err)
	}
	fc := newFakeCluster(t)
	_, c := start(t, Config{Node: managerNode(fc), Member: memberWith(Member{
		Snapshots: func(string, string) (snapshot.Source, error) { return repo, nil },
	})})
	offSite := []state.VolumeCopy{{Node: state.OffSite, Snapshot: "s"}}
	fc.apply(t,
		state.Op{Action: state.Create, Object: &state.VolumeSet{ID: "set", Volumes: []string{"new"}, Holder: testNode}},
		state.Op{Action: state.Create, Object: &state.VolumeSet{
			ID: "lost", Volumes: []string{"lost"}, Holder: "removed", Copies: offSite,
		}})
	own := api.New(c)
	if list, err := own.Snapshots(ctx, "old"); err != nil || len(list.Snapshots) != 1 {
		t.Errorf("the list: %+v, %v", list, err)
	}
	if err := own.ReadSnapshot(ctx, "old", h.ID, testNode, "v", snapshot.NewEncoder(io.Discard)); err != nil {
		t.Error(err)
	}
	wantText(t, own.ReadSnapshot(ctx, "old", "other", testNode, "v", nil), `has no snapshot "other"`)
	_, err = own.Snapshots(ctx, "typo")
	wantText(t, err, "has no snapshots in this swarm")
	if list, err := own.Snapshots(ctx, "lost"); err != nil ||
		!strings.Contains(strings.Join(list.Warnings, ""), "--outside FILE lists them") {
		t.Errorf("with only off-site snapshots: %+v, %v", list, err)
	}
}

func TestCompareStore(t *testing.T) {
	const file = snapshottest.Key + "directory=/production"
	_, c := startManager(t)
	store, err := snapshot.ParseOffSite([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{"same": "# a note\n" + file, "other": file + "-copy", "none": "x"} {
		if _, err := c.SecretCreate(t.Context(), secretSpec(name, content)); err != nil {
			t.Fatal(err)
		}
		if same, err := api.New(c).CompareStore(t.Context(), name, store); err != nil || same != (name == "same") {
			t.Errorf("secret %s: %v, %v", name, same, err)
		}
	}
}

// TestRemovalSparesSnapshots: only --force removes a volume whose snapshots would go with it.
func TestRemovalSparesSnapshots(t *testing.T) {
	for name, c := range map[string]struct {
		volumes        []string
		keeper         string
		force, refused bool
	}{
		"the last volume": {[]string{"data"}, testWorker, false, true},
		"with force":      {[]string{"data"}, testWorker, true, false},
		"one of two":      {[]string{"data", "wal"}, testWorker, false, false},
		"only off-site":   {[]string{"data"}, state.OffSite, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			fc, client := startManager(t)
			fc.apply(t, state.Op{Action: state.Create, Object: &state.VolumeSet{
				ID: "set", Volumes: c.volumes, Holder: testNode,
				Copies: []state.VolumeCopy{{Node: c.keeper, Snapshot: "s"}},
			}})
			err := api.New(client).RemoveVolume(t.Context(), "data", testNode, c.force)
			if c.refused {
				wantText(t, err, "also deletes its snapshots")
			} else if err != nil {
				t.Error(err)
			}
			if kept := fc.store.View().VolumeSetOf("data") != nil; kept != c.refused {
				t.Errorf("the set has the volume: %v", kept)
			}
		})
	}
}
