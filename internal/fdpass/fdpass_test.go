package fdpass

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

func packetPair(t *testing.T) (ends []*net.UnixConn) {
	t.Helper()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range Files(pair[:]) {
		c, err := net.FileConn(f)
		f.Close()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		ends = append(ends, c.(*net.UnixConn))
	}
	return ends
}

// An empty packet stands in for the end that Linux reports too early. A reader cannot tell them apart.
func TestReadFindsLastPacket(t *testing.T) {
	ends := packetPair(t)
	if err := errors.Join(Write(ends[0], nil), Write(ends[0], []byte("reply")), ends[0].Close()); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 8)
	if n, _, err := Read(ends[1], buf, 0); err != nil || string(buf[:n]) != "reply" {
		t.Errorf("got %q, %v", buf[:n], err)
	}
	if _, _, err := Read(ends[1], buf, 0); !errors.Is(err, io.EOF) {
		t.Errorf("got %v at the real end", err)
	}
}

// An empty packet with a descriptor also looks like the end. The descriptor must not stay open.
func TestReadClosesDescriptorOfEmptyPacket(t *testing.T) {
	ends := packetPair(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	sender, err := ends[0].File()
	if err != nil {
		t.Fatal(err)
	}
	rights := Rights(int(w.Fd()))
	message := unix.Msghdr{Control: &rights[0]}
	message.SetControllen(len(rights))
	// Go's own functions would add a byte of data.
	if _, _, errno := unix.Syscall(unix.SYS_SENDMSG, sender.Fd(), uintptr(unsafe.Pointer(&message)), 0); errno != 0 {
		t.Fatal(errno)
	}
	if err := errors.Join(w.Close(), sender.Close(), ends[0].Close()); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Read(ends[1], make([]byte, 8), 1); !errors.Is(err, io.EOF) {
		t.Errorf("got %v", err)
	}
	if err := r.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(r); err != nil {
		t.Errorf("the descriptor is still open: %v", err)
	}
}

// TestRead: a message that was cut off is an error, and leaves no descriptor open.
func TestRead(t *testing.T) {
	ends := packetPair(t)
	for _, c := range []struct{ size, maxFiles, want int }{{4, 3, 3}, {3, 3, 0}, {4, 1, 0}} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if err := Write(ends[0], []byte("data"), w, w, w); err != nil {
			t.Fatal(err)
		}
		w.Close()
		_, fds, err := Read(ends[1], make([]byte, c.size), c.maxFiles)
		if len(fds) != c.want || (err == nil) != (c.want > 0) {
			t.Errorf("%+v: %d descriptors, %v", c, len(fds), err)
		}
		Close(fds...)
		_, _ = io.ReadAll(r) // returns only when all copies of w are closed
	}
}

// FuzzParseRights: all descriptors are found, in order, also around a message of another kind, whose data are none.
// Otherwise the node would leak descriptors, or close some that it has not received.
//
//test:tags fuzzed
func FuzzParseRights(f *testing.F) {
	f.Add([]byte("credentials."))
	f.Add([]byte{1})
	f.Add(unix.UnixRights(3, 4)[:16])
	f.Add(controlMessage(unix.SCM_RIGHTS, []byte{1, 2, 3, 4, 5}))
	f.Fuzz(func(t *testing.T, data []byte) {
		var want []int
		for _, fd := range data {
			want = append(want, int(fd))
		}
		got := ParseRights(slices.Concat(unix.UnixRights(want[:len(want)/2]...),
			controlMessage(unix.SCM_CREDENTIALS, data), unix.UnixRights(want[len(want)/2:]...)))
		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		got = ParseRights(data)
		if 4*len(got) > len(data) {
			t.Errorf("any bytes: %v", got)
		}
	})
}

// controlMessage returns a control message of the socket level.
func controlMessage(kind int32, data []byte) []byte {
	h := unix.Cmsghdr{Level: unix.SOL_SOCKET, Type: kind}
	h.SetLen(unix.CmsgLen(len(data)))
	message := make([]byte, unix.CmsgSpace(len(data)))
	_, _ = binary.Encode(message, binary.NativeEndian, h) // there is room
	copy(message[unix.CmsgLen(0):], data)
	return message
}
