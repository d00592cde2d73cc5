package raft

import (
	"errors"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/flocktest"
)

func TestLogLock(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, dbFile)
	db, err := openDB(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := checkHeaders(path); !errors.Is(err, ErrInUse) {
		t.Errorf("with a writer: %v", err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	t.Run("NFS 4 gives a reader no exclusive lock", func(t *testing.T) {
		flocktest.Refuse(t, unix.LOCK_EX, unix.EBADF)
		if err := checkHeaders(path); err != nil {
			t.Error(err)
		}
	})
	t.Run("a failed lock means neither use nor damage", func(t *testing.T) {
		flocktest.Refuse(t, flocktest.Any, unix.ENOLCK)
		if _, err := openDB(path); !errors.Is(err, unix.ENOLCK) || damages(err) {
			t.Errorf("open: %v; damaged: %t", err, damages(err))
		}
		if _, err := Salvage(dir, nil); !errors.Is(err, unix.ENOLCK) {
			t.Errorf("salvage: %v", err)
		}
	})
	t.Run("nor does that of bbolt", func(t *testing.T) {
		flocktest.Refuse(t, unix.LOCK_EX, unix.ENOLCK)
		if _, err := openDB(path); !errors.Is(err, unix.ENOLCK) || damages(err) {
			t.Errorf("%v; damaged: %t", err, damages(err))
		}
	})
}
