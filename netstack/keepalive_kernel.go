package netstack

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// The pause between two looks at a kernel socket is a quarter of the time since its last segment, within these
	// limits. So a look follows a probe soon, however often the task sends one.
	minLookPause, maxLookPause = time.Second, 30 * time.Second
	// The peer of a kernel socket is probed again after minPeerWait, and then less and less often.
	minPeerWait, maxPeerWait = time.Second, 4 * time.Second
)

// kernelProbes lets a task's keepalives find a dead peer behind a kernel socket. The kernel answers a probe before this
// process could hold it back, but counts it. So the node looks at that count, and probes the peer after each of the
// task's probes. While the peer is silent, the socket ignores the task, whose next probes then fail.
type kernelProbes struct {
	run     *proxyRun
	socket  *hostConn
	v6      bool
	peer    duplex
	stopped atomic.Bool
	timer   *time.Timer

	seen    segmentCounts
	changed time.Time // when seen last did
}

// segmentCounts has the segments that a socket has received, and those with data in both directions.
type segmentCounts struct{ received, data uint32 }

func (r *proxyRun) watchKernelProbes(task *kernelConn, peer duplex) (stop func()) {
	k := &kernelProbes{run: r, socket: task.socket, v6: task.tuple.Remote.Addr().Is6(), peer: peer, changed: time.Now()}
	k.seen, _ = k.count()
	k.timer = time.AfterFunc(maxLookPause, k.look)
	k.timer.Reset(minLookPause) // only now may look use k.timer
	return func() {
		k.stopped.Store(true)
		k.timer.Stop()
	}
}

func (k *kernelProbes) count() (counts segmentCounts, open bool) {
	_ = k.socket.raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			counts = segmentCounts{received: info.Segs_in, data: info.Data_segs_in + info.Data_segs_out}
			open = info.State != unix.BPF_TCP_CLOSE
		}
	})
	return counts, open
}

// look takes any segment without data for a probe. If it was something else, the peer only gets a needless one.
func (k *kernelProbes) look() {
	now, open := k.count()
	if !open || !k.run.add() {
		return
	}
	defer k.run.done()
	if now != k.seen {
		if now.data == k.seen.data {
			k.awaitPeer(k.run.ctx)
		}
		k.seen, k.changed = now, time.Now()
	}
	if !k.stopped.Load() {
		k.timer.Reset(min(max(time.Since(k.changed)/4, minLookPause), maxLookPause))
	}
}

// awaitPeer probes the peer until it answers, and ignores the task from the first failure on.
func (k *kernelProbes) awaitPeer(ctx context.Context) {
	wanted := func() bool { return !k.stopped.Load() }
	if k.run.probePeer(ctx, k.peer, minPeerWait, wanted) {
		return
	}
	k.ignoreTask(true)
	backoff := ctxtime.Backoff{First: minPeerWait, Max: maxPeerWait}
	for n := 0; wanted() && ctx.Err() == nil; n++ {
		if k.run.probePeer(ctx, k.peer, backoff.Pause(n), wanted) {
			break
		}
	}
	k.ignoreTask(false)
	// The task may have given up meanwhile. Then it answers a probe with another reset.
	k.run.probePeer(ctx, k.socket, minPeerWait, wanted)
}

// ignoreTask makes the kernel drop the task's segments, by demanding a hop limit that they do not have (RFC 5082).
// Unlike a socket filter, that needs no privileges.
func (k *kernelProbes) ignoreTask(ignore bool) {
	level, option, least := unix.IPPROTO_IP, unix.IP_MINTTL, 0
	if k.v6 {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MINHOPCOUNT
	}
	if ignore {
		least = 255
	}
	_ = k.socket.raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), level, option, least) })
}
