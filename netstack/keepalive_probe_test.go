package netstack

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// splicedEnds are the two ends of a connection that a node has spliced.
type splicedEnds struct {
	node *testNode // the task's
	task *stackConn
	peer *hostConn
}

func connectOut(t *testing.T) splicedEnds {
	n, task, _, out := egressWorld(t)
	l, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	out.tcp = l.Addr().String()
	c, err := task.dial(t.Context(), "203.0.113.9:5432")
	if err != nil {
		t.Fatal(err)
	}
	peer, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return splicedEnds{n, c, duplexOf(peer).(*hostConn)}
}

func connectIn(t *testing.T, place string) splicedEnds {
	w, n, other, task, remote := twoNodes(t)
	if place == "remote" {
		n, task = other, remote
	}
	l, err := task.listenTCP(netip.AddrPortFrom(task.addr, 80))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := freePort(t, "tcp")
	w.publish("tcp", port, backend(task, n))
	peer := dialPublished(t, port)
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return splicedEnds{n, c.(*stackConn), duplexOf(peer).(*hostConn)}
}

// probeEverySecond makes the task give up after count probes without an answer.
func (e splicedEnds) probeEverySecond(count int) {
	_ = e.task.ep.SetSockOptInt(tcpip.KeepaliveCountOption, count)
	_ = e.task.ep.SetSockOpt(new(tcpip.KeepaliveIntervalOption(time.Second)))
	_ = e.task.ep.SetSockOpt(new(tcpip.KeepaliveIdleOption(time.Second)))
	e.task.ep.SocketOptions().SetKeepAlive(true)
}

// silence makes the peer's kernel drop all segments of the connection, as if its machine were gone. Unlike a socket
// filter, a least TTL needs no privileges.
func (e splicedEnds) silence(t *testing.T) (revive func()) {
	requireTTL := func(ttl int) {
		var err error
		_ = e.peer.raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_MINTTL, ttl) })
		if err != nil {
			t.Fatal(err)
		}
	}
	requireTTL(255)
	return func() { requireTTL(0) }
}

// heldProbes returns how many of the task's probes its node has passed on.
func (e splicedEnds) heldProbes() uint64 {
	k := &e.node.proxy.live.Load().keepalives
	k.mu.RLock()
	defer k.mu.RUnlock()
	for _, c := range k.conns {
		return c.probes.Load()
	}
	return 0
}

func (e splicedEnds) awaitProbes(t *testing.T, n uint64) {
	t.Helper()
	want := e.heldProbes() + n
	polltest.Until(t, "the node has passed on the task's probes", func() bool { return e.heldProbes() >= want })
}

func (e splicedEnds) awaitAnswer(t *testing.T) {
	t.Helper()
	received := &e.task.ep.Stats().(*tcp.Stats).SegmentsReceived
	before := received.Value()
	polltest.Until(t, "the task has an answer", func() bool { return received.Value() > before })
}

func (e splicedEnds) wantTimeout(t *testing.T) {
	t.Helper()
	polltest.Until(t, "the task gives up", func() bool { return e.task.ep.EndpointState() == tcp.StateError })
}

func TestKeepalivesReachThePeer(t *testing.T) {
	t.Parallel()
	const patient = 100
	cases := map[string]func(*testing.T, splicedEnds){
		"dead": func(t *testing.T, e splicedEnds) {
			e.silence(t)
			e.probeEverySecond(2)
			e.wantTimeout(t)
		},
		"dead before a request": func(t *testing.T, e splicedEnds) {
			e.silence(t)
			_, _ = e.task.Write([]byte("SELECT 1"))
			e.probeEverySecond(2)
			e.wantTimeout(t)
		},
		"idle, away and back": func(t *testing.T, e splicedEnds) {
			e.probeEverySecond(patient)
			e.awaitProbes(t, 2)
			e.awaitAnswer(t)
			revive := e.silence(t)
			e.awaitProbes(t, 2)
			revive()
			e.awaitAnswer(t)
			wantPassage(t, e.peer, e.task)
		},
	}
	for path, connect := range map[string]func(*testing.T) splicedEnds{
		"egress": connectOut,
		"local":  func(t *testing.T) splicedEnds { return connectIn(t, "local") },
		"remote": func(t *testing.T) splicedEnds { return connectIn(t, "remote") },
	} {
		for name, test := range cases {
			t.Run(path+", "+name, func(t *testing.T) {
				if name != "dead" && path != "remote" { // the remote path includes the local one's steps
					skiptest.Long(t)
				}
				t.Parallel()
				e := connect(t)
				_ = e.peer.SetKeepAlive(false)
				defer e.peer.abort()
				defer e.task.abort()
				test(t, e)
			})
		}
	}
}

// While a probe has no answer, the kernel's count of probes must not end the connection before the task does.
func TestProbeLeavesTheDecisionToTheTask(t *testing.T) {
	c, _ := hostPair(t)
	options := func() (idle, userTimeout int) {
		_ = c.raw.Control(func(fd uintptr) {
			idle, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE)
			userTimeout, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		})
		return idle, userTimeout
	}
	answered := c.probe()
	if idle, userTimeout := options(); idle != 1 || userTimeout != 600_000 {
		t.Errorf("during a probe, the idle time is %d s, and the user timeout %d ms", idle, userTimeout)
	}
	polltest.Until(t, "the peer answers", answered)
	if idle, userTimeout := options(); idle != 120 || userTimeout != 0 {
		t.Errorf("after the answer, the idle time is %d s, and the user timeout %d ms", idle, userTimeout)
	}
}

// A peer that does not read may be silent for minutes, because the kernel probes its window less and less often.
func TestClosedWindowCountsAsAlive(t *testing.T) {
	c, _ := hostPair(t)
	tooLate := time.Now().Add(time.Hour)
	if c.aliveSince(tooLate) {
		t.Fatal("an idle peer counts as alive without an answer")
	}
	data := make([]byte, 1<<20)
	polltest.Until(t, "the peer counts as alive", func() bool {
		_ = c.raw.Control(func(fd uintptr) { _, _ = unix.Write(int(fd), data) }) // as much as fits
		return c.aliveSince(tooLate)
	})
}
