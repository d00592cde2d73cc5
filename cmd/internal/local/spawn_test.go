package local

import (
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// strayFD is a descriptor that the caller of `up --detach` has left open.
const strayFD = 700

// TestMain stands in for the node that Spawn starts, which fails if it has strayFD.
func TestMain(m *testing.M) {
	if !slices.Contains(os.Args, "--ready-fd") {
		m.Run()
		return
	}
	if _, err := unix.FcntlInt(strayFD, unix.F_GETFD, 0); err == nil {
		newReport(readyFD).send(readyMessage{Error: "the node has its caller's descriptor"})
		return
	}
	newReport(readyFD).ready(NodeInfo{})
}

// A detached node would hold its caller's lock, or a CI runner's pipe, as long as it runs.
func TestSpawnPassesNoDescriptor(t *testing.T) {
	if err := unix.Dup3(unix.Stderr, strayFD, 0); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(strayFD)
	if _, err := Spawn(t.Context(), NewUpOptions(), t.TempDir()+"/log"); err != nil {
		t.Error(err)
	}
}

func TestSpawnWithoutDirectory(t *testing.T) {
	_, err := Spawn(t.Context(), NewUpOptions(), "/dev/null/meshswarm/log")
	if err == nil || !strings.Contains(err.Error(), "--data-dir") {
		t.Errorf("the error names no way out: %v", err)
	}
}
