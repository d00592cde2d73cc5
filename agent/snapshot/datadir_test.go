package snapshot

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestDataDirIsOnlyRead: a reader finds all sets, and leaves even the files that the node would clean up.
func TestDataDirIsOnlyRead(t *testing.T) {
	dir := t.TempDir()
	repo := func(set string) string { return filepath.Join(dir, "snapshots", set, "repository") }
	older := commit(t, OpenDir(repo("a"), "a"), database(1), header(1, noon))
	newer := commit(t, OpenDir(repo("b"), "b"), database(2), header(1, noon.Add(time.Hour)))
	leftover := filepath.Join(repo("a"), "snapshots", "."+older.ID+".1")
	check(t, errors.Join(os.WriteFile(leftover, nil, 0o600), os.Chtimes(leftover, time.Unix(1, 0), time.Unix(1, 0)),
		os.WriteFile(filepath.Join(repo("a"), "snapshots", "0123456789ab"), []byte("damaged"), 0o600),
		os.WriteFile(filepath.Join(dir, "snapshots", "notes"), nil, 0o600),
		os.Mkdir(filepath.Join(dir, "snapshots", "empty"), 0o700)))

	headers, unreadable, err := DataDir(dir).Snapshots(t.Context())
	if err != nil || unreadable != 1 || len(headers) != 2 || headers[0].ID != newer.ID {
		t.Fatalf("got %v and %d unreadable snapshots: %v", headers, unreadable, err)
	}
	wantRestored(t, DataDir(dir).Open("a"), older.ID, database(1))
	if _, err := os.Stat(leftover); err != nil {
		t.Error(err)
	}
}
