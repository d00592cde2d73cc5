package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/state"
)

// An engine with API 1.41 removes every unused volume when it prunes.
func TestPruneVolumesOnOldEngine(t *testing.T) {
	unnamed, mine := strings.Repeat("a1", 32), strings.Repeat("b2", 32)
	tests := []struct {
		name    string
		filters filters.Args
		want    []string
	}{
		{
			"without a name",
			filters.NewArgs(),
			[]string{"DELETE /v1.41/volumes/" + unnamed, "DELETE /v1.41/volumes/" + mine},
		},
		{"with a label", filters.NewArgs(filters.Arg("label", "of=me")), []string{"DELETE /v1.41/volumes/" + mine}},
		{
			"without a label",
			filters.NewArgs(filters.Arg("label!", "of=me")),
			[]string{"DELETE /v1.41/volumes/" + unnamed},
		},
		{"all", filters.NewArgs(filters.Arg("all", "true")), []string{"POST /v1.41/volumes/prune"}},
		{
			"all with a label",
			filters.NewArgs(filters.Arg("all", "1"), filters.Arg("label", "of=me")),
			[]string{`POST /v1.41/volumes/prune {"label":{"of=me":true}}`},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			asked := make(chan string, 10)
			mux := http.NewServeMux()
			mux.Handle("/", oldEngine(t, nil))
			mux.HandleFunc("GET /v1.41/volumes", func(w http.ResponseWriter, _ *http.Request) {
				_ = json.NewEncoder(w).Encode(volume.ListResponse{Volumes: []*volume.Volume{
					{Name: "data"}, {Name: unnamed}, {Name: mine, Labels: map[string]string{"of": "me"}},
				}})
			})
			mux.HandleFunc("DELETE /v1.41/volumes/{name}", func(w http.ResponseWriter, r *http.Request) {
				asked <- r.Method + " " + r.URL.Path
				w.WriteHeader(http.StatusNoContent)
			})
			mux.HandleFunc("POST /v1.41/volumes/prune", func(w http.ResponseWriter, r *http.Request) {
				asked <- strings.TrimSpace(r.Method + " " + r.URL.Path + " " + r.FormValue("filters"))
				_, _ = w.Write([]byte("{}"))
			})
			_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, mux)})
			if _, err := c.VolumesPrune(t.Context(), tt.filters); err != nil {
				t.Fatal(err)
			}
			close(asked)
			var got []string
			for a := range asked {
				got = append(got, a)
			}
			if !slices.Equal(got, tt.want) {
				t.Errorf("asked %q, want %q", got, tt.want)
			}
		})
	}
}

// fakeVolumes is a member's Volumes with two unused volumes: "free", and one that a service needs.
type fakeVolumes struct {
	Volumes
	needed string
	calls  chan string
}

func (f fakeVolumes) Needed(_ context.Context, names []string) ([]string, error) {
	return slices.DeleteFunc(names, func(name string) bool { return name != f.needed }), nil
}

func (f fakeVolumes) Prune(
	_ context.Context, all bool, matches func(*volume.Volume) bool,
) (removed []state.EngineVolume, _ uint64, _ error) {
	if free := (volume.Volume{Name: "free"}); all && matches(&free) {
		removed = append(removed, state.EngineVolume{Volume: free})
	}
	return removed, 0, nil
}

func (f fakeVolumes) Remove(_ context.Context, name string, remove func() error) error {
	f.calls <- "on purpose: " + name
	return remove()
}

func TestSocketKeepsNeededVolumes(t *testing.T) {
	needed, other := strings.Repeat("a1", 32), strings.Repeat("b2", 32)
	calls := make(chan string, 10)
	mux := http.NewServeMux()
	mux.Handle("/", oldEngine(t, nil))
	note := func(w http.ResponseWriter, r *http.Request) {
		calls <- strings.TrimSpace(r.Method + " " + path.Base(r.URL.Path) + " " + r.URL.RawQuery)
		w.WriteHeader(http.StatusNoContent)
	}
	mux.HandleFunc("DELETE /v1.41/", note)
	mux.HandleFunc("POST /v1.41/volumes/prune", note)
	for id, name := range map[string]string{"ours": needed, "theirs": other} {
		mux.HandleFunc("GET /v1.41/containers/"+id+"/json", func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(container.InspectResponse{Mounts: []container.MountPoint{{Name: name}}})
		})
	}

	member := Member{Volumes: fakeVolumes{needed: needed, calls: calls}}
	_, c := start(t, Config{
		Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, mux),
		Member: func() (Member, bool) { return member, true },
	})

	for want, f := range map[string]filters.Args{
		"":     filters.NewArgs(),
		"free": filters.NewArgs(filters.Arg("all", "true")),
	} {
		if got, err := c.VolumesPrune(t.Context(), f); err != nil || strings.Join(got.VolumesDeleted, " ") != want {
			t.Errorf("VolumesPrune(%v) = %+v, %v, want %q", f, got, err, want)
		}
	}

	withVolumes := container.RemoveOptions{RemoveVolumes: true}
	err := errors.Join(c.ContainerRemove(t.Context(), "ours", withVolumes),
		c.ContainerRemove(t.Context(), "theirs", withVolumes), c.VolumeRemove(t.Context(), "data", false))
	if err != nil {
		t.Fatal(err)
	}

	close(calls)
	var got []string
	for call := range calls {
		got = append(got, call)
	}
	want := []string{"DELETE ours", "DELETE theirs v=1", "on purpose: data", "DELETE data"}
	if !slices.Equal(got, want) {
		t.Errorf("got the calls %q, want %q", got, want)
	}
}

func TestOldClientsPruneNamedVolumes(t *testing.T) {
	for version, want := range map[string]bool{"1.41": true, "1.42": false, "": false} {
		_, all, err := pruneFilters(httptest.NewRequest(http.MethodPost, "/volumes/prune", nil), version)
		if err != nil || all != want {
			t.Errorf("pruneFilters(%q) includes named volumes: %t (%v), want %t", version, all, err, want)
		}
	}
}
