package nodelock

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestLockDataDir(t *testing.T) {
	dir := t.TempDir()
	socket := filepath.Join(dir, "s")
	node, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	lock, err := Lock(t.Context(), dir, socket)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(t.Context(), dir, "/other"); err == nil ||
		!strings.Contains(err.Error(), "socket "+socket) {
		t.Errorf("second lock: %v", err)
	}
	node.Close() // the owner exits
	next := make(chan error, 1)
	go func() {
		lock, err := Lock(t.Context(), dir, "/other")
		if err == nil {
			lock.Close()
		}
		next <- err
	}()
	select {
	case err := <-next:
		t.Errorf("while the node ends: %v", err)
	case <-time.After(50 * time.Millisecond):
		lock.Close()
		if err := <-next; err != nil {
			t.Errorf("after its end: %v", err)
		}
	}
}
