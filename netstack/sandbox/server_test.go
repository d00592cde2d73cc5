package sandbox

import (
	"bytes"
	"encoding/binary"
	"testing"

	"golang.org/x/sys/unix"
)

// A node that connects before the socket has its owner gets "permission denied", and rejects the task.
func TestSocketAppearsReady(t *testing.T) {
	dir := t.TempDir()
	watch, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(watch)
	if _, err := unix.InotifyAddWatch(watch, dir, unix.IN_CREATE|unix.IN_ATTRIB|unix.IN_MOVED_TO); err != nil {
		t.Fatal(err)
	}
	fd, _, err := listen(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	events := make([]byte, 4096)
	n, err := unix.Read(watch, events)
	if err != nil {
		t.Fatal(err)
	}
	var changes []uint32
	for rest := bytes.NewBuffer(events[:n]); rest.Len() > 0; {
		var e unix.InotifyEvent
		if err := binary.Read(rest, binary.NativeEndian, &e); err != nil {
			t.Fatal(err)
		}
		if name := unix.ByteSliceToString(rest.Next(int(e.Len))); name == SocketFile {
			changes = append(changes, e.Mask)
		}
	}
	if len(changes) != 1 {
		t.Errorf("the socket has changed after it appeared: events %#x", changes)
	}
	c, err := dial(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
}
