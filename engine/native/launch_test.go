package native

import (
	"encoding/json"
	"os"
	"os/exec"
	"testing"
	"testing/iotest"

	"golang.org/x/sys/unix"
)

// A launcher's decoder reads no further than the closing brace if its buffer happens to end there.
func TestLaunchLeavesNothingUnread(t *testing.T) {
	l, err := NewLauncher(&exec.Cmd{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	fd, err := unix.FcntlInt(l.theirs.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		socket := os.NewFile(uintptr(fd), "shim")
		defer socket.Close()
		_ = json.NewDecoder(iotest.OneByteReader(socket)).Decode(new(Config))
	}()
	if err := l.Launch(Config{}); err != nil {
		t.Error(err)
	}
}
