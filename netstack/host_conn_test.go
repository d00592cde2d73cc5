package netstack

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// hostPair returns the two ends of a connection of the host.
func hostPair(t *testing.T) (*hostConn, *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	peer := dialPublished(t, addrPortOf(l.Addr()).Port())
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return duplexOf(c).(*hostConn), peer
}

// A connection of the host says how much it has without consuming or copying it, and then how it has ended.
func TestHostConnAvailable(t *testing.T) {
	for name, tc := range map[string]struct {
		linger int
		want   error
	}{"end": {-1, io.EOF}, "reset": {0, syscall.ECONNRESET}} {
		t.Run(name, func(t *testing.T) {
			c, peer := hostPair(t)
			available := func() (n int, err error) {
				for n, err = c.available(); errors.Is(err, errIdle); { // on a busy machine
					n, err = c.available()
				}
				return n, err
			}
			const sent = "hello"
			if _, err := io.WriteString(peer, sent); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if n, err := available(); n != len(sent) || err != nil || untouched[0] != 0 {
					t.Fatalf("%d bytes, %v; %q was copied", n, err, untouched[0])
				}
			}
			got := make([]byte, 100)
			if n, err := c.receive(got, 0); string(got[:n]) != sent {
				t.Fatalf("%q, %v", got[:n], err)
			}
			_ = peer.SetLinger(tc.linger)
			_ = peer.Close()
			if n, err := available(); n != 0 || !errors.Is(err, tc.want) {
				t.Errorf("%d bytes, %v; want %v", n, err, tc.want)
			}
		})
	}
}

// Nothing is left of a connection that is closed just when it becomes idle.
func TestPollerForgetsClosedConns(t *testing.T) {
	l, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_ = c.Close()
	var p poller
	defer p.close()
	if err := p.watch(duplexOf(c).(*hostConn).raw, &pollEntry{poller: &p}); err == nil || len(p.entries) != 0 {
		t.Errorf("%d entries, %v", len(p.entries), err)
	}
}

// A datagram whose read is interrupted is read again, without another event of the socket.
func TestReadChunkIsInterrupted(t *testing.T) {
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(loopback)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := c.WriteTo([]byte("hello"), c.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	interruptions := 3
	chunk, n, err := readChunk(c, func(fd int, b []byte) (int, error) {
		if interruptions > 0 {
			interruptions--
			return 0, syscall.EINTR
		}
		return syscall.Read(fd, b)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer chunks.Put(chunk)
	if got := string((*chunk)[:n]); got != "hello" {
		t.Errorf("got %q", got)
	}
}

// A site's client that resets its connection is no clean end for the reader, even if a write has found out first.
func TestReadAfterAWriteHasGotTheReset(t *testing.T) {
	c, peer := hostPair(t)
	_ = peer.SetLinger(0)
	_ = peer.Close()
	polltest.Until(t, "a write fails", func() bool {
		_, err := c.Write([]byte{1})
		return err != nil
	})
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the reader gets %v", err)
	}
}
