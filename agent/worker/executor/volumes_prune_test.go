package executor

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker/seed"
)

func TestPruneCountsVersions(t *testing.T) {
	const older, newer = "data.copy-0000000a", "data.copy-0000000b"
	data := seed.Key{Name: "data"}
	for _, tt := range []struct {
		name     string
		sizes    map[string]int64 // by the engine's names
		versions []seed.Version
		want     uint64
	}{
		{name: "a plain volume", sizes: map[string]int64{"data": 1}, want: 1},
		{
			name:     "a version",
			sizes:    map[string]int64{newer: 10},
			versions: []seed.Version{{Volume: newer, Of: data, Changed: true}},
			want:     10,
		},
		{
			name:     "an unchanged version goes with it",
			sizes:    map[string]int64{"data": 1, newer: 10},
			versions: []seed.Version{{Volume: "data", Of: data}, {Volume: newer, Of: data, Changed: true}},
			want:     11,
		},
		{
			name:  "a version with other changes stays",
			sizes: map[string]int64{older: 1, newer: 10},
			versions: []seed.Version{
				{Volume: older, Of: data, Changed: true, Started: 1},
				{Volume: newer, Of: data, Changed: true, Started: 2},
			},
			want: 10,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var volumes []*volume.Volume
			for name, size := range tt.sizes {
				usage := &volume.UsageData{Size: size}
				volumes = append(volumes, &volume.Volume{Name: name, Driver: "local", UsageData: usage})
			}
			answer := func(body any) http.HandlerFunc {
				return func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(body) }
			}
			api := podmanAPI(t, map[string]http.HandlerFunc{
				"GET volumes":         answer(volume.ListResponse{Volumes: volumes}),
				"GET containers/json": answer([]container.Summary{}),
				"GET system/df":       answer(types.DiskUsage{Volumes: volumes}),
				"DELETE volumes/":     answer(nil),
			})
			e := assemble(Config{Client: api, Dir: t.TempDir()})
			for _, c := range tt.versions {
				if err := e.versions.records.SaveVersion(&c); err != nil {
					t.Fatal(err)
				}
			}
			const namedToo = true
			matches := func(*volume.Volume) bool { return true }
			removed, reclaimed, err := e.PruneVolumes(t.Context(), namedToo, nil, matches)
			if err != nil || len(removed) != 1 || removed[0].Name != "data" {
				t.Fatalf("removed %v, want the volume data: %v", removed, err)
			}
			if reclaimed != tt.want {
				t.Errorf("reclaimed %d bytes, want %d", reclaimed, tt.want)
			}
		})
	}
}
