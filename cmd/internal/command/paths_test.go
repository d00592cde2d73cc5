package command

import (
	"net"
	"path/filepath"
	"testing"
)

// TestFirstListening: a socket that a dead node left behind does not count.
func TestFirstListening(t *testing.T) {
	dir := t.TempDir()
	dead, alive := filepath.Join(dir, "dead"), filepath.Join(dir, "alive")
	for _, path := range []string{dead, alive} {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if path == dead {
			l.SetUnlinkOnClose(false)
			l.Close()
		}
	}
	if got := firstListening([]string{filepath.Join(dir, "nothing"), dead, alive}); got != alive {
		t.Errorf("found %q", got)
	}
	if got := firstListening([]string{dead}); got != "" {
		t.Errorf("found %q", got)
	}
}
