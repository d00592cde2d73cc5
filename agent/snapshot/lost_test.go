package snapshot

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
)

func TestConfirm(t *testing.T) {
	t.Run("directory", func(t *testing.T) { testConfirm(t, offSiteIn(t, t.TempDir())) })

	t.Run("bucket", func(t *testing.T) {
		file, _ := snapshottest.S3(t)
		o, err := ParseOffSite([]byte(file))
		check(t, err)
		testConfirm(t, o)
	})
}

func TestMissingStoreHasLostEverything(t *testing.T) {
	dir := t.TempDir()
	inDirectory := offSiteIn(t, dir)
	check(t, os.Remove(dir))

	file, _ := snapshottest.S3(t)
	inBucket, err := ParseOffSite([]byte(strings.Replace(file, "bucket=copies", "bucket=absent", 1)))
	check(t, err)

	for name, o := range map[string]*OffSite{"directory": inDirectory, "bucket": inBucket} {
		for _, err := range []error{
			o.Open("set").Confirm(t.Context(), "0123456789ab", noon), o.ConfirmBackup(t.Context(), "swarm", noon),
		} {
			if !errors.Is(err, ErrLost) || errors.Is(err, fs.ErrNotExist) {
				t.Errorf("without its %s: got %v, want a loss that is no missing object", name, err)
			}
		}
	}
}

func testConfirm(t *testing.T, o *OffSite) {
	holder, store := newDir(t), o.Open("set")
	want := func(situation string, h Header, want error) {
		t.Helper()
		if err := store.Confirm(t.Context(), h.ID, h.Time); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", situation, err, want)
		}
	}

	first := commit(t, holder, database(1, 2), header(1, noon))
	second := commit(t, holder, database(1, 3), header(1, noon.Add(time.Hour)))
	want("an empty store", first, ErrLost)

	copyTo(t, store, holder, first.ID)
	want("after the upload", first, nil)
	want("only an older snapshot", second, ErrLost)

	copyTo(t, store, holder, second.ID)
	check(t, store.Prune(t.Context(), Retention{Epoch: 1, Now: second.Time, Dropped: []string{first.ID}}))
	want("replaced by a newer snapshot", first, nil)

	packs, err := store.backend.list(t.Context(), "packs/")
	check(t, err)
	for name := range packs {
		check(t, store.backend.remove(t.Context(), name))
	}
	want("without its packs", second, ErrLost)

	copyTo(t, store, holder, second.ID)
	want("after another upload", second, nil)
	wantRestored(t, o.Open("set"), second.ID, database(1, 3))
}
