package snapshot

import (
	"bytes"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
)

// Each snapshot that a release has left on a holder or a keeper restores the files that the release exported from it.
func TestReleasedSnapshotsOnNodes(t *testing.T) {
	for _, node := range []string{"holder", "keeper"} {
		releaseddatatest.EachNamed(t, node, func(t *testing.T, f *releaseddatatest.DataDir) {
			headers, unreadable, err := DataDir(f.Dir).Snapshots(t.Context())
			if err != nil || unreadable > 0 {
				t.Fatalf("%d snapshots, %d unreadable, %v", len(headers), unreadable, err)
			}
			restoreReleased(t, f.External(t), DataDir(f.Dir).Open(headers[0].Set))
		})
	}
}

// The same holds for a bucket, given only the file that describes it.
func TestReleasedSnapshotsInBucket(t *testing.T) {
	releaseddatatest.EachNamed(t, "holder", func(t *testing.T, f *releaseddatatest.DataDir) {
		external := f.External(t)
		server := httptest.NewServer(external)
		defer server.Close()
		store, err := ParseOffSite(bytes.ReplaceAll(external.Read(t, "outside.conf"),
			[]byte("http://"+releaseddatatest.BucketAddr), []byte(server.URL)))
		if err != nil {
			t.Fatal(err)
		}
		headers, unreadable, err := store.Snapshots(t.Context())
		if err != nil || unreadable > 0 || len(headers) == 0 {
			t.Fatalf("%d snapshots, %d unreadable, %v", len(headers), unreadable, err)
		}
		repository, err := store.Find(t.Context(), &headers[0])
		if err != nil {
			t.Fatal(err)
		}
		restoreReleased(t, external, repository)
	})
}

func restoreReleased(t *testing.T, external releaseddatatest.External, r *Repository) {
	headers, err := r.Snapshots(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range external.List(t, "exports") {
		if !slices.ContainsFunc(headers, func(h Header) bool { return h.ID == id }) {
			t.Errorf("snapshot %s is not listed", id)
		}
		var archive bytes.Buffer
		w := NewTarWriter(&archive, t.TempDir())
		err := Restore(t.Context(), r, id, map[string]string{"files": "files"}, w)
		w.Close()
		if err != nil {
			t.Fatalf("restore %s: %v", id, err)
		}
		external.CompareExport(t, id, &archive)
	}
}
