package snapshot

import (
	"bytes"
	"cmp"
	"net/http/httptest"
	"slices"
	"strings"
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
		store, headers := openReleasedStore(t, external, "outside.conf")
		repository, err := store.Find(t.Context(), &headers[0])
		if err != nil {
			t.Fatal(err)
		}
		restoreReleased(t, external, repository)
	})
}

// A release's pack index has the tables of its packs, and a snapshot is restored with them.
func TestReleasedPackIndex(t *testing.T) {
	releaseddatatest.EachNamed(t, "heir", func(t *testing.T, f *releaseddatatest.DataDir) {
		ctx := t.Context()
		store, headers := openReleasedStore(t, f.External(t), "heir/outside.conf")
		headers = slices.DeleteFunc(headers, func(h Header) bool {
			return !strings.HasPrefix(h.Volumes[0].Name, "path-media-") // only this set has enough packs
		})
		newest := slices.MaxFunc(headers, func(a, b Header) int { return cmp.Compare(a.Sequence, b.Sequence) })
		repository, err := store.Find(ctx, &newest)
		if err != nil {
			t.Fatal(err)
		}

		blocks := repository.storeForReading(newest.Epoch)
		unindexed, err := blocks.backend.list(ctx, blocks.prefix)
		if err != nil {
			t.Fatal(err)
		}
		blocks.loadPackIndex(ctx, unindexed)
		if indexed, _ := blocks.index.list(); len(indexed) <= fewPacks {
			t.Fatalf("the pack index has %d packs, and lacks %d", len(indexed), len(unindexed))
		}

		var archive bytes.Buffer
		w := NewTarWriter(&archive, t.TempDir())
		err = Restore(ctx, repository, newest.ID, map[string]string{newest.Volumes[0].Name: "media"}, w)
		w.Close()
		if got := bytes.Count(archive.Bytes(), []byte("picture ")); got != 5 || err != nil {
			t.Errorf("the snapshot has %d of its 5 pictures: %v", got, err)
		}
		if !blocks.usesPackIndex {
			t.Error("the restore has given up the pack index")
		}
	})
}

// openReleasedStore serves the recorded bucket, and lists the store that the external file conf describes.
func openReleasedStore(t *testing.T, external releaseddatatest.External, conf string) (*OffSite, []Header) {
	t.Helper()
	server := httptest.NewServer(external)
	t.Cleanup(server.Close)
	store, err := ParseOffSite(bytes.ReplaceAll(external.Read(t, conf),
		[]byte("http://"+releaseddatatest.BucketAddr), []byte(server.URL)))
	if err != nil {
		t.Fatal(err)
	}

	headers, unreadable, err := store.Snapshots(t.Context())
	if err != nil || unreadable > 0 || len(headers) == 0 {
		t.Fatalf("%d snapshots, %d unreadable, %v", len(headers), unreadable, err)
	}
	return store, headers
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
