package lab

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/flocktest"
)

// TestReadLab: the lab can be listed while one of its nodes takes long to start.
func TestReadLab(t *testing.T) {
	dir := t.TempDir()
	busy, err := openLab(dir, true)
	if err != nil {
		t.Fatal(err)
	}
	defer busy.close()
	if err := busy.grow(2, 1); err != nil {
		t.Fatal(err)
	}
	if err := busy.save(); err != nil {
		t.Fatal(err)
	}
	if _, err := openLab(dir, false); err == nil {
		t.Error("two commands change one lab")
	}
	l, err := readLab(dir)
	if err != nil || len(l.Nodes) != 2 {
		t.Errorf("%+v, %v", l, err)
	}
}

func TestTakenAddrHint(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if hint := takenAddrHint(t.Context(), other.Addr().String()); !strings.Contains(hint, "meshswarm lab down") {
		t.Errorf("beside another lab: %q", hint)
	}
	const free = "127.0.0.1:0" // nothing can listen at port 0
	if hint := takenAddrHint(t.Context(), free); hint != "" {
		t.Errorf("at a free address: %q", hint)
	}
}

func TestFailedLockBlamesNoCommand(t *testing.T) {
	flocktest.Refuse(t, flocktest.Any, syscall.ENOLCK)
	if _, err := openLab(t.TempDir(), true); !errors.Is(err, syscall.ENOLCK) {
		t.Error(err)
	}
}
