package command

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// watchedPair returns both ends of a connection on the loopback device.
func watchedPair(t *testing.T, limit time.Duration) (near net.Conn, far *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if near, err = dialWatched(t.Context(), listener.Addr().String(), limit); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	if far, err = listener.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	if err := near.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return near, far
}

// silence makes a socket drop all packets, like a machine without power.
func silence(t *testing.T, conn *net.TCPConn) {
	t.Helper()
	raw, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	drop := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	attach := func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &drop)
	}
	failed := raw.Control(attach)
	if errors.Is(err, unix.EPERM) {
		skiptest.Lacks(t, "this kernel lets only root filter a TCP socket")
	} else if failed != nil || err != nil {
		t.Fatal(failed, err)
	}
}

func TestSilentMachineEndsConnection(t *testing.T) {
	_, probe := watchedPair(t, time.Second)
	silence(t, probe) // it may skip the test
	for name, request := range map[string]string{"while it is awaited": "", "before the request arrives": "GET"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			near, far := watchedPair(t, time.Second)
			silence(t, far)
			if _, err := io.WriteString(near, request); err != nil {
				t.Fatal(err)
			}
			_, err := near.Read(make([]byte, 1))
			if _, ok := errors.AsType[*unreachableError](err); !ok {
				t.Errorf("read: %v", err)
			}
		})
	}
}

// A node that does not read for longer than the limit, such as one whose task is busy, keeps its connection.
func TestSlowReaderKeepsConnection(t *testing.T) {
	const limit, size = 300 * time.Millisecond, 32 << 20
	near, far := watchedPair(t, limit)
	reader := time.AfterFunc(5*limit, func() { _, _ = io.CopyN(io.Discard, far, size) })
	defer reader.Stop()
	if _, err := near.Write(make([]byte, size)); err != nil {
		t.Error(err)
	}
}
