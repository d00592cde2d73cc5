package shim

import (
	"context"
	"testing"
	"time"
)

// After the machine's restart, nobody waits for a shim as if it were starting.
func TestFollowDeadShim(t *testing.T) {
	dir := t.TempDir()
	ln := listen(t, dir)
	ln.SetUnlinkOnClose(false)
	_ = ln.Close()
	ctx, cancel := context.WithTimeout(t.Context(), startPatience/2)
	defer cancel()
	if exit, err := (Client{Dir: dir}).Follow(ctx, nil); err != nil || exit.Code != 137 {
		t.Errorf("%+v, %v", exit, err)
	}
}

// A container may be started again while the shim of its last run still exits.
func TestTakeLockAfterLastShim(t *testing.T) {
	dir := t.TempDir()
	last, err := takeLock(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := takeLock(dir, 0); err == nil {
		t.Fatal("two shims have the lock")
	}
	time.AfterFunc(20*time.Millisecond, func() { _ = last.Close() })
	next, err := takeLock(dir, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	if !Alive(dir) {
		t.Error("the next shim does not count as running")
	}
}
