package netstack

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/seqnum"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/netstack/congestion"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

const (
	// probeGap is the least time between a keepalive probe and the acknowledgement before it. Sockets count their
	// keepalive times in seconds, so the acknowledgements of a transfer need no closer look.
	probeGap = 500 * time.Millisecond
	// probePatience is how long a probe waits for the peer, unless the next one comes first.
	probePatience = 10 * time.Second
	// maxBareAck is the size of a segment without data, with IPv6 and all TCP options.
	maxBareAck = header.IPv6MinimumSize + header.TCPHeaderMaximumSize
)

// answerChecks are the pauses between two looks for the peer's answer. Neither the kernel nor gVisor has an event for
// it.
var answerChecks = ctxtime.Backoff{First: 2 * time.Millisecond, Max: 500 * time.Millisecond}

// keepalives lets a task's keepalive probes reach the real peer of a spliced connection. The stack would answer them
// itself, even if that peer is dead. So each probe is held back until the peer has answered a probe of this node. The
// task's own kernel then decides when to give up. The zero value is ready. Safe for concurrent use.
type keepalives struct {
	any   atomic.Bool // conns is not empty
	mu    sync.RWMutex
	conns map[Tuple]*probedConn
}

// probedConn is a connection of the stack with a task or the task's node, and the one that it is spliced with.
type probedConn struct {
	conn    *stackConn
	peer    duplex        // a *hostConn, or a *stackConn to the client's node
	lastAck atomic.Int64  // unix nanoseconds
	probes  atomic.Uint64 // counts them, so that one that waits notices the next
}

// RelayKeepalives lets the keepalives of a task find out that a client is dead, until stop is called. It is for a
// program that joins a client of Port.Serve or ListenPeers with a connection of DialTask or DialPeer. Both may be
// inside wrappers that have a method NetConn, as tls.Conn does.
func (n *Netstack) RelayKeepalives(task, client net.Conn) (stop func()) {
	r := n.proxy.live.Load()
	from, isOwn := tcpconn.Innermost(task).(duplex)
	peer, isOwnPeer := tcpconn.Innermost(client).(duplex)
	if r == nil || !isOwn || !isOwnPeer {
		return func() {}
	}
	return r.relayProbes(from, peer)
}

// relayProbes passes the probes that arrive at task on to peer, until stop is called. It does nothing if the peer
// cannot be probed.
func (r *proxyRun) relayProbes(task, peer duplex) (stop func()) {
	if _, other := peer.(otherConn); !other {
		switch task := task.(type) {
		case *stackConn:
			return r.keepalives.watch(task, peer)
		case *kernelConn:
			return r.watchKernelProbes(task, peer)
		}
	}
	return func() {}
}

// watch begins to hold back the probes that arrive at conn, until stop is called.
func (k *keepalives) watch(conn *stackConn, peer duplex) (stop func()) {
	key, c := conn.tuple(), &probedConn{conn: conn, peer: peer}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.conns == nil {
		k.conns = map[Tuple]*probedConn{}
	}
	k.conns[key] = c
	k.any.Store(true)
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.conns[key] == c { // or a new connection has the same ports
			delete(k.conns, key)
		}
		k.any.Store(len(k.conns) > 0)
	}
}

// suspect returns the connection and the sequence number of a packet that may be a probe. It returns nil for others.
func (k *keepalives) suspect(ip []byte) (*probedConn, seqnum.Value) {
	if len(ip) > maxBareAck || !k.any.Load() {
		return nil, 0
	}
	ip, h, ok := packet.Parse(ip)
	if !ok || h.Flags != packet.ACK || h.Frag {
		return nil, 0
	}
	segment := header.TCP(ip[h.L4:])
	if len(segment) != int(segment.DataOffset()) {
		return nil, 0
	}
	k.mu.RLock()
	c := k.conns[tupleOf(ip, &h)]
	k.mu.RUnlock()
	if c == nil {
		return nil, 0
	}
	now := time.Now().UnixNano()
	if time.Duration(now-c.lastAck.Swap(now)).Abs() < probeGap {
		return nil, 0
	}
	return c, seqnum.Value(segment.SequenceNumber())
}

// holdProbe takes a copy of a packet that may be a keepalive probe, and reports whether it did. A goroutine takes the
// closer look, because the reader of a link must not wait for a connection's lock.
func (r *proxyRun) holdProbe(ip []byte) bool {
	c, seq := r.keepalives.suspect(ip)
	if c == nil {
		return false
	}
	held := slices.Clone(ip)
	return r.spawn(func() {
		_, expected, _ := congestion.Sequence(c.conn.ep)
		isProbe := seq == expected-1
		if !isProbe || r.peerAnswers(r.ctx, c) {
			r.ip.link.Deliver(held)
		}
	})
}

// peerAnswers probes the peer, and reports whether it answers before the task's next probe.
func (r *proxyRun) peerAnswers(ctx context.Context, c *probedConn) bool {
	probe := c.probes.Add(1)
	return r.probePeer(ctx, c.peer, probePatience, func() bool { return c.probes.Load() == probe })
}

// probePeer sends one probe, and reports whether the peer answers within patience, and while the answer is wanted.
func (r *proxyRun) probePeer(ctx context.Context, peer duplex, patience time.Duration, wanted func() bool) bool {
	answered := func() bool { return true }
	switch peer := peer.(type) {
	case *hostConn:
		answered = peer.probe()
	case *stackConn:
		answered = r.probeNode(peer)
	}
	began := time.Now()
	for n := 0; wanted(); n++ {
		if answered() {
			return true
		}
		if time.Since(began) > patience || ctxtime.Sleep(ctx, answerChecks.Pause(n)) != nil {
			break
		}
	}
	return false
}

// probeNode sends a keepalive probe to the client's node, which holds it back like a task's.
func (r *proxyRun) probeNode(c *stackConn) (answered func() bool) {
	received := &c.ep.Stats().(*tcp.Stats).SegmentsReceived
	before := received.Value()
	unacknowledged, expected, open := congestion.Sequence(c.ep)
	if !open {
		return func() bool { return true } // the splice tells the task
	}
	t := c.tuple()
	if p, ok := packet.NewTCP(t.Local, t.Remote, uint32(unacknowledged-1), uint32(expected), packet.ACK); ok {
		r.send(p)
	}
	return func() bool { return received.Value() != before }
}

// tuple returns the connection's addresses. After a reset, they may be invalid.
func (c *stackConn) tuple() Tuple {
	return Tuple{Local: addrPortOf(c.LocalAddr()), Remote: addrPortOf(c.RemoteAddr())}
}

// hostKeepalive gives sockets of the host the keepalive settings that setKeepalive gives those of the stack.
var hostKeepalive = net.KeepAliveConfig{
	Enable:   true,
	Idle:     keepaliveIdle,
	Interval: keepaliveInterval,
	Count:    keepaliveCount,
}

// probe makes the kernel send a keepalive probe, unless the peer was heard within the last second.
//
// The kernel would give up after keepaliveCount probes, however fast the task asks for them. So a user timeout takes
// the count's place until the peer answers.
func (c *hostConn) probe() (answered func() bool) {
	const leastIdle = time.Second
	since := time.Now().Add(-leastIdle)
	c.setKeepaliveTimes(leastIdle, keepaliveIdle+keepaliveCount*keepaliveInterval)
	return func() bool {
		if !c.aliveSince(since) {
			return false
		}
		c.setKeepaliveTimes(keepaliveIdle, 0)
		return true
	}
}

// setKeepaliveTimes also restarts the keepalive timer, which fires at once if the connection has been idle that long.
func (c *hostConn) setKeepaliveTimes(idle, userTimeout time.Duration) {
	_ = c.raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds()))
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, int(idle.Seconds()))
	})
}

// aliveSince reports whether the peer was heard after a time. A peer that does not read counts as alive: the kernel
// sends it no keepalives, and probes its closed window only every few minutes. So does a connection that has ended,
// because the splice tells the task.
func (c *hostConn) aliveSince(at time.Time) bool {
	var info *unix.TCPInfo
	var err error
	closed := c.raw.Control(func(fd uintptr) {
		info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	})
	if closed != nil || err != nil || info.State == unix.BPF_TCP_CLOSE {
		return true
	}
	windowClosed := info.Notsent_bytes > 0
	if info.Unacked > 0 { // the peer may have taken its window back
		windowClosed = info.Snd_wnd == 0 // always before Linux 5.4, which leaves the decision to the retransmissions
	}
	silence := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
	return windowClosed || silence < time.Since(at)
}
