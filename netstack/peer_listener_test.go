package netstack

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// Nodes can connect at their mesh addresses, also after an address has changed.
func TestPeersReachEachOther(t *testing.T) {
	n1, n2 := publishingNode(t, node1, loopback, nil), publishingNode(t, node2, loopback2, nil)
	const port = 2379
	l, err := n2.ListenPeers(port, 16)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n2.ListenPeers(port, 16); err == nil {
		t.Error("two listeners have one port")
	}
	tables := vipTables(on(10))
	n1.set(tables)
	n2.set(tables)
	joinDevices(t, n1, n2)

	served := make(chan struct{})
	go func() { // also connections whose dialer has given up
		defer close(served)
		for {
			c, err := l.Accept()
			if err != nil {
				if !errors.Is(err, net.ErrClosed) {
					t.Errorf("accept after close: %v", err)
				}
				return
			}
			if from := addrPortOf(c.RemoteAddr()).Addr(); from != n1.self {
				t.Errorf("the connection comes from %s, not from %s", from, n1.self)
			}
			_, _ = c.Write([]byte("hello"))
			_ = c.(interface{ CloseWrite() error }).CloseWrite()
			defer c.Close() // so the dialer reads the end of a connection that is only half closed
		}
	}()
	polltest.Until(t, "a connection from node to node", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c, err := n1.DialPeer(ctx, netip.AddrPortFrom(n2.self, port))
		if err != nil {
			return false
		}
		defer c.Close()
		_ = c.SetReadDeadline(time.Now().Add(time.Minute))
		b, err := io.ReadAll(c)
		return err == nil && string(b) == "hello"
	})
	if _, err := n1.DialPeer(t.Context(), netip.MustParseAddrPort("203.0.113.9:2379")); err == nil {
		t.Error("an address outside the mesh was dialled")
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	<-served
	if again, err := n2.ListenPeers(port, 16); err != nil {
		t.Errorf("the port is not free after close: %v", err)
	} else {
		_ = again.Close()
	}
}

// Servers ask for the address at any time, and do not expect nil.
func TestPeerKeepsItsAddressAfterReset(t *testing.T) {
	n1, n2 := publishingNode(t, node1, loopback, nil), publishingNode(t, node2, loopback2, nil)
	l, err := n2.ListenPeers(2379, 16)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	n1.set(vipTables(on(10)))
	n2.set(vipTables(on(10)))
	joinDevices(t, n1, n2)
	var dialled net.Conn
	polltest.Until(t, "a connection from node to node", func() bool {
		dialled, err = n1.DialPeer(t.Context(), netip.AddrPortFrom(n2.self, 2379))
		return err == nil
	})
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	duplexOf(dialled).abort()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := c.Read(make([]byte, 1)); err == nil || addrPortOf(c.RemoteAddr()).Addr() != n1.self {
		t.Errorf("after %v the connection comes from %v", err, c.RemoteAddr())
	}
}

// A node that restarts forgets its connections without a reset. A peer that only reads finds out by its next probe.
func TestProbesFindRestartedPeer(t *testing.T) {
	n1, n2 := publishingNode(t, node1, loopback, nil), publishingNode(t, node2, loopback2, nil)
	l, err := n2.ListenPeers(2379, 16)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	n1.set(vipTables(on(10)))
	n2.set(vipTables(on(10)))
	var losesReset atomic.Bool
	joinWhere(t, n1, n2, func(ip []byte) bool {
		isReset := header.TCP(header.IPv4(ip).Payload()).Flags().Contains(header.TCPFlagRst)
		return !isReset || !losesReset.Swap(false)
	})
	var dialed net.Conn
	polltest.Until(t, "a connection from node to node", func() bool {
		dialed, err = n1.DialPeer(t.Context(), netip.AddrPortFrom(n2.self, 2379))
		return err == nil
	})
	defer dialed.Close()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	dialed.(interface{ ProbeEvery(time.Duration) }).ProbeEvery(100 * time.Millisecond)
	losesReset.Store(true)
	duplexOf(accepted.(*limitedConn).Conn).abort()
	_ = dialed.SetReadDeadline(time.Now().Add(keepaliveIdle / 4))
	_, err = dialed.Read(make([]byte, 1))
	if failure, failed := errors.AsType[net.Error](err); !failed || failure.Timeout() || losesReset.Load() {
		t.Errorf("the connection outlives its peer: %v", err)
	}
}
