package handover

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
)

func pair(t *testing.T) (a, b *Conn) {
	t.Helper()
	x, y, err := Pair()
	if err != nil {
		t.Fatal(err)
	}
	a, errA := NewConn(x)
	b, errB := NewConn(y)
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	return a, b
}

func TestMessagesOfAnySize(t *testing.T) {
	a, b := pair(t)
	fd, err := a.Dup()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ bytes, files int }{{0, 0}, {partSize - 2, 1}, {3 << 20, 2}, {1, 2*partFiles + 1}} {
		text, fds := strings.Repeat("x", c.bytes), make([]int, c.files)
		for i := range fds {
			fds[i] = fd
		}
		sent := make(chan error, 1)
		go func() { sent <- a.Send(text, fds...) }()
		var got string
		gotFDs, err := b.Receive(&got)
		Close(gotFDs...)
		if err := errors.Join(err, <-sent); err != nil || got != text || len(gotFDs) != c.files {
			t.Errorf("%+v: %d bytes, %d files, %v", c, len(got), len(gotFDs), err)
		}
	}
	Close(fd)
	_ = a.Close()
	if _, err := b.Receive(new(string)); err != io.EOF {
		t.Errorf("after the other end has closed: %v", err)
	}
}

// A client that comes between two agents waits, and a port that the new one does not want closes.
func TestSocketsOutliveTheirOwner(t *testing.T) {
	const ownAddr = "127.0.71.1:0" // on 127.0.0.1, a test of another package may get a port that this one has closed
	var old, next Sockets
	listen := func(s *Sockets, name string) net.Listener {
		ln, err := s.Listen("tcp", name, func() (net.Listener, error) { return net.Listen("tcp", ownAddr) })
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = ln.Close() })
		return ln
	}
	open := func(ln net.Listener) bool {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err == nil {
			_ = c.Close()
		}
		return err == nil
	}
	wanted, unwanted, closed := listen(&old, "wanted"), listen(&old, "unwanted"), listen(&old, "closed")
	if err := errors.Join(closed.Close(), old.Keep(), wanted.Close(), unwanted.Close()); err != nil {
		t.Fatal(err)
	}
	if !open(wanted) || !open(unwanted) || open(closed) || !old.Shared("tcp", "wanted") {
		t.Fatal("not exactly the open ports are kept")
	}
	a, b := pair(t)
	names, fds := old.Kept()
	if err := a.Send(names, fds...); err != nil {
		t.Fatal(err)
	}
	fds, err := b.Receive(&names)
	if err := errors.Join(err, next.Inherit(names, fds)); err != nil {
		t.Fatal(err)
	}
	taken := listen(&next, "wanted")
	old.Release()
	next.Release()
	if taken.Addr().String() != wanted.Addr().String() || open(unwanted) || next.Shared("tcp", "wanted") {
		t.Fatalf("listens at %s, not %s, or keeps another port", taken.Addr(), wanted.Addr())
	}
	waiting, err := taken.Accept()
	if err != nil {
		t.Fatal(err)
	}
	_ = waiting.Close()
}
