package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// RaftStream carries raft's connections over the control port. It implements raft.Stream.
type RaftStream struct {
	*chanListener
	client *Client
	log    *LogLimiter
}

// Dial opens a raft stream to the manager id (empty: any) at addr (host:port of its control port), and verifies the
// manager's certificate.
func (s *RaftStream) Dial(id, addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	c, err := s.client.dial(ctx, addr, ProtoRaft)
	if errors.Is(err, ErrOldManager) {
		s.client.oldManagers.Store(addr, true)
		s.log.Warn(addr, "a manager cannot vote together with this one", "addr", addr, "err", ErrOldManager)
	} else {
		s.client.oldManagers.Delete(addr)
	}
	if err != nil {
		return nil, err
	}

	tc := c.(*tls.Conn)
	peer, err := secrets.ServerOf(tc.ConnectionState())
	if err == nil && id != "" && peer.NodeID != id {
		err = fmt.Errorf("dial %s: manager %s answers there, not %s", addr, peer.NodeID, id)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return &repeatConn{Conn: tc}, nil
}

// ErrOldManager: the other manager does not offer ProtoRaft, like those before 0.6, so the two never vote together.
var ErrOldManager = errors.New("the versions differ: that manager runs a meshswarm from before " + state.OldestRelease)

// IsOldManager reports whether the last raft stream to an address has failed with ErrOldManager.
func (c *Client) IsOldManager(addr string) bool {
	_, isOld := c.oldManagers.Load(addr)
	return isOld
}

// trustedConn is a connection from another node that does not carry HTTP: a raft stream, or a connection to the relay.
// It is closed when this node no longer trusts the CA of the peer's certificate. The peer then reconnects.
type trustedConn struct {
	net.Conn
	identity func() *secrets.Identity
	peer     secrets.Peer
	checked  *secrets.Identity // used by Read: the last identity that trusted the peer
}

// Read implements net.Conn. Only one goroutine may call it at a time.
func (c *trustedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if id := c.identity(); id != c.checked {
		if !trusts(id, c.peer) {
			_ = c.Close()
			return 0, ErrForbidden.With("the swarm no longer trusts the certificate's CA")
		}
		c.checked = id
	}
	return n, err
}

// raftSwitch passes incoming raft streams to the RaftStream that was opened last.
type raftSwitch struct {
	mu      sync.Mutex
	current *chanListener
}

var errNoRaft = errors.New("this node takes no part in raft at present")

func (r *raftSwitch) put(c net.Conn) error {
	r.mu.Lock()
	l := r.current
	r.mu.Unlock()
	if l == nil {
		return errNoRaft
	}
	return l.put(c)
}

func (r *raftSwitch) set(l *chanListener) {
	r.mu.Lock()
	old := r.current
	r.current = l
	r.mu.Unlock()
	if old != nil {
		_ = old.Close()
	}
}

func (r *raftSwitch) close() { r.set(nil) }

// RaftStream returns the stream for one run of raft. It replaces the one before, and ends with Close or Run. addr is
// this manager's control address, as the other managers know it. client dials them.
func (s *Server) RaftStream(addr string, client *Client) *RaftStream {
	l := newChanListener(textAddr(addr))
	s.raft.set(l)
	return &RaftStream{chanListener: l, client: client, log: s.logLimiter}
}

// textAddr is a TCP address as text.
type textAddr string

// Network implements net.Addr.
func (textAddr) Network() string { return "tcp" }

// String implements net.Addr.
func (a textAddr) String() string { return string(a) }
