package apiserver

import (
	"net/http"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/state"
)

// TestClusterVolumes: Docker's client creates, lists, inspects, updates and removes cluster volumes beside the engine's
// own.
func TestClusterVolumes(t *testing.T) {
	cluster := newFakeCluster(t)
	mux := http.NewServeMux()
	mux.Handle("/", oldEngine(t, nil))
	mux.HandleFunc("GET /v1.41/volumes/{name}", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"message":"no such volume"}`, http.StatusNotFound)
	})
	mux.HandleFunc("GET /v1.41/volumes", func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.FormValue("filters"), "color") {
			http.Error(w, `{"message":"invalid filter 'color'"}`, http.StatusBadRequest)
			return
		}
		_, _ = w.Write([]byte(`{"Volumes":[]}`))
	})
	_, c := start(t, Config{Node: managerNode(cluster), Engine: startEngine(t, mux)})
	secret, err := c.SecretCreate(t.Context(),
		swarm.SecretSpec{Name: "key", Data: []byte("x")})
	if err != nil {
		t.Fatal(err)
	}
	o := func(change func(*volume.CreateOptions)) volume.CreateOptions {
		o := volume.CreateOptions{
			Name:   "data",
			Driver: "disk",
			Labels: map[string]string{"a": "b"},
			ClusterVolumeSpec: &volume.ClusterVolumeSpec{
				AccessMode: &volume.AccessMode{
					MountVolume: &volume.TypeMount{},
				},
				Secrets: []volume.Secret{{Key: "k", Secret: "key"}},
			},
		}
		change(&o)
		return o
	}
	for want, change := range map[string]func(*volume.CreateOptions){
		"name must be provided":      func(o *volume.CreateOptions) { o.Name = "" },
		"invalid name of a volume":   func(o *volume.CreateOptions) { o.Name = "../x" },
		"driver must be specified":   func(o *volume.CreateOptions) { o.Driver = "local" },
		"AccessMode must not be nil": func(o *volume.CreateOptions) { o.ClusterVolumeSpec.AccessMode = nil },
		"either Mount or Block": func(o *volume.CreateOptions) {
			o.ClusterVolumeSpec.AccessMode.MountVolume = nil
		},
		`invalid sharing "some"`: func(o *volume.CreateOptions) {
			o.ClusterVolumeSpec.AccessMode.Sharing = "some"
		},
		`invalid availability "gone"`: func(o *volume.CreateOptions) { o.ClusterVolumeSpec.Availability = "gone" },
		"secret not found: no":        func(o *volume.CreateOptions) { o.ClusterVolumeSpec.Secrets[0].Secret = "no" },
		"at least 5 bytes and at most 4": func(o *volume.CreateOptions) {
			o.ClusterVolumeSpec.CapacityRange = &volume.CapacityRange{RequiredBytes: 5, LimitBytes: 4}
		},
	} {
		_, err := c.VolumeCreate(t.Context(), o(change))
		wantError(t, err, cerrdefs.IsInvalidArgument, want)
	}
	made, err := c.VolumeCreate(t.Context(), o(func(*volume.CreateOptions) {}))
	if err != nil || made.ClusterVolume == nil || made.Scope != "global" ||
		made.ClusterVolume.Spec.AccessMode.Sharing != volume.SharingNone {
		t.Fatalf("created %+v, %v", made, err)
	}
	_, err = c.VolumeCreate(t.Context(), o(func(*volume.CreateOptions) {}))
	wantError(t, err, cerrdefs.IsConflict, "volume data already exists")
	wantError(t, c.SecretRemove(t.Context(), secret.ID), cerrdefs.IsInvalidArgument,
		"secret 'key' is in use by volume data")

	list, err := c.VolumeList(t.Context(), volume.ListOptions{Filters: filters.NewArgs(filters.Arg("label", "a=b"))})
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, v := range list.Volumes {
		found = found || (v.ClusterVolume != nil && v.Name == "data")
	}
	if !found {
		t.Errorf("the list is %+v", list.Volumes)
	}
	_, err = c.VolumeList(t.Context(), volume.ListOptions{Filters: filters.NewArgs(filters.Arg("color", "red"))})
	wantError(t, err, cerrdefs.IsInvalidArgument, "invalid filter 'color'")
	have, err := c.VolumeInspect(t.Context(), "data")
	if err != nil || have.ClusterVolume == nil {
		t.Fatalf("%+v, %v", have, err)
	}
	spec := have.ClusterVolume.Spec
	spec.Availability = volume.AvailabilityDrain
	if err := c.VolumeUpdate(t.Context(), have.ClusterVolume.ID, have.ClusterVolume.Version,
		volume.UpdateOptions{Spec: &spec}); err != nil {
		t.Fatal(err)
	}
	wantError(
		t,
		c.VolumeUpdate(t.Context(), have.ClusterVolume.ID, have.ClusterVolume.Version,
			volume.UpdateOptions{Spec: &spec}),
		cerrdefs.IsInternal,
		"update out of sequence",
	)

	stored := cluster.store.View().ClusterVolumeByName("data").Clone()
	stored.SetOn(state.VolumePlace{NodeID: "n1", State: volume.StatePublished})
	cluster.apply(t, state.Op{Action: state.Update, Object: stored, Expected: stored.Modified})
	wantError(t, c.VolumeRemove(t.Context(), "data", false), cerrdefs.IsInvalidArgument,
		"volume data is still in use on n1")
	if err := c.VolumeRemove(t.Context(), "data", true); err != nil {
		t.Fatal(err)
	}
	if v := cluster.store.View().ClusterVolumeByName("data"); !v.PendingDelete || !v.Forced {
		t.Errorf("removed: %+v", v)
	}
}

// TestRemoveVolumeWithoutEngine: if the engine does not answer whether it has a volume of that name, the cluster volume
// is not removed in its place.
func TestRemoveVolumeWithoutEngine(t *testing.T) {
	cluster, c := startManager(t)
	cluster.apply(t, state.Op{Action: state.Create, Object: &state.ClusterVolume{ID: "v1", Spec: state.VolumeSpec{
		Annotations: swarm.Annotations{Name: "data"}, Driver: "disk",
	}}})
	if _, err := c.VolumeInspect(t.Context(), "data"); err != nil {
		t.Error(err)
	}
	wantError(t, c.VolumeRemove(t.Context(), "data", true), cerrdefs.IsUnavailable, "does not answer")
	if v := cluster.store.View().ClusterVolumeByName("data"); v == nil || v.PendingDelete {
		t.Errorf("the swarm's volume is %+v", v)
	}
}
