package netstack

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

const (
	// publishDialTimeout is how long a client waits for a backend in all.
	publishDialTimeout = 10 * time.Second
	// busyDialTimeout takes its place while the backends accept other clients. In a burst their backlogs are full, and
	// the kernel ignores further connections until they have caught up.
	busyDialTimeout = time.Minute
	// taskDialTimeout is how long one task may take to accept.
	taskDialTimeout = 2 * time.Second
	// peerDialTimeout is how long a node may take to accept, peerAnswerTimeout how long its task may take then.
	peerDialTimeout   = time.Second
	peerAnswerTimeout = taskDialTimeout + 500*time.Millisecond
	// tablesLag is how much later than others a node may get the tables that have a task of its own. For that time the
	// node is tried again, every retryPause.
	tablesLag  = 2 * time.Second
	retryPause = 25 * time.Millisecond
	// startupTime is how long a running task may take until it listens, which is not known without a health check. For
	// that time after a change of the backends, a client that all of them refuse is not refused at once.
	startupTime = 3 * time.Second
)

// dialLimits holds the timeouts for connecting a client to a task. Tests extend the timeouts that they do not test.
type dialLimits struct {
	total, task, peer, answer, header, lag, startup time.Duration
}

var defaultDialLimits = dialLimits{
	total: publishDialTimeout, task: taskDialTimeout, peer: peerDialTimeout, answer: peerAnswerTimeout,
	header: peerHeaderTimeout, lag: tablesLag, startup: startupTime,
}

// A caller describes the client on whose behalf a task is dialled.
type caller struct {
	addr netip.AddrPort
	// conn, which may be nil, can have data that goes to another node together with the request.
	conn *hostConn
	// traffic counts that data.
	traffic *counters
	// near is set for sites and host-mode ports, which bypass the routing mesh: see dialNear.
	near bool
}

// serve joins a client with a backend. It dials the backend before it consumes anything of the client. If there is
// none, it resets the client.
func (p *publishedPort) serve(client duplex) {
	pub, result := p.pub, p.pub.run.proxy.metrics.published
	from := addrPortOf(client.RemoteAddr())
	table := p.table.Load()
	claim := budget.Claim{Service: table.serviceID, Client: from.Addr(), Bytes: hostSpliceCost, Files: 1}
	if !pub.admitClient(claim) { // not the service's refusal, so its traffic does not count it
		result.WithLabelValues("tcp", "limit").Inc()
		client.abort()
		return
	}
	table.traffic.addConnection()

	var task duplex
	var b PortBackend
	var err error
	g := pub.gateOf(table.serviceID)
	if !g.Enter(p.cause(from)) {
		ends, stop := tcpconn.Watch(client)
		err = g.WaitWatching(pub.run.ctx, ends)
		stop()
	}
	if err == nil {
		conn, _ := client.(*hostConn)
		task, b, err = p.connect(caller{addr: from, conn: conn, traffic: table.traffic, near: table.host})
	}
	if err != nil {
		g.Leave()
		switch {
		case errors.Is(err, gate.ErrLeft): // nobody has refused it
		case errors.Is(err, budget.ErrExhausted), errors.Is(err, gate.ErrCrowded): // the former on the task's node
			result.WithLabelValues("tcp", "limit").Inc()
		default:
			pub.run.proxy.log.Debug("no backend for a client of a published port", "port", p.key, "err", err)
			result.WithLabelValues("tcp", "none").Inc()
			table.traffic.addRefusal()
		}
		client.abort()
		pub.run.release(claim)
		return
	}
	result.WithLabelValues("tcp", placeOf(b)).Inc()
	c := &taskConn{client: client, task: task, remote: b.Node.IsValid(), claim: claim, traffic: table.traffic, gate: g}
	pub.join(backendKey{p.key, b.Addr}, c)
}

func placeOf(b PortBackend) string {
	if b.Node.IsValid() {
		return "remote"
	}
	return "local"
}

// join splices a client and a task until both have ended, or the tables no longer allow the connection.
func (p *publisher) join(key backendKey, c *taskConn) {
	remove, ok := p.flows.add(key, c.cut, c.drain)
	if !ok {
		c.discard(p.run)
		return
	}
	if !p.state.Load().hasBackend(key) {
		c.cut() // the task has left the tables while it was being dialled
	}
	gauge := p.run.proxy.metrics.conns.WithLabelValues("published")
	gauge.Inc()
	c.start(p.run, func() {
		gauge.Dec()
		remove()
	})
}

// connect tries the backends in turn until one accepts. The client does not notice, because its data stays in its
// socket. If the tables change meanwhile, backends that no longer serve are left out, and new ones are tried. Those
// that did not answer in time are tried again as long as the client can wait: a busy node is late, and a dead one
// leaves the tables.
func (p *publishedPort) connect(client caller) (duplex, PortBackend, error) {
	limits := &p.pub.run.proxy.limits
	start := time.Now()
	for {
		table := p.table.Load()
		errs := []error{errors.New("no backend is serving")}
		notYet := false // a task may be about to listen, or its node about to learn of it
		late := false   // a backend did not answer in time
		for _, b := range p.pick.order(table.serving, &p.pub.avoid) {
			now := p.table.Load()
			if now != table && !slices.Contains(now.serving, b) {
				continue
			}
			began := time.Now()
			deadline := p.dialDeadline(start, limits)
			if !began.Before(deadline) {
				return nil, PortBackend{}, errors.Join(append(errs, context.DeadlineExceeded)...)
			}
			ctx, cancel := context.WithDeadline(p.pub.run.ctx, deadline)
			c, err := p.pub.dialAny(ctx, b, client, b.Target)
			cancel()
			if err == nil {
				p.accepted.Store(new(time.Now()))
				now.traffic.addHandshake(time.Since(began))
				return c, b, nil
			}
			errs = append(errs, err)
			if errors.Is(err, errMayHaveData) {
				return nil, PortBackend{}, errors.Join(errs...)
			}
			stillStarting := errors.Is(err, errRefused) && start.Sub(table.since) < limits.startup
			notYet = notYet || stillStarting || errors.Is(err, errUnknownTask)
			late = late || timedOut(err)
		}
		if p.table.Load() != table {
			continue
		}
		worthWaiting := late || (notYet && time.Since(start) < limits.lag)
		if !worthWaiting || ctxtime.Sleep(p.pub.run.ctx, retryPause) != nil {
			return nil, PortBackend{}, errors.Join(errs...)
		}
	}
}

// dialDeadline returns until when a client that arrived at start may wait for a backend. The deadline moves while the
// backends accept other clients, up to busyDialTimeout.
func (p *publishedPort) dialDeadline(start time.Time, limits *dialLimits) time.Time {
	wait := limits.total
	if last := p.accepted.Load(); last != nil && last.After(start) {
		wait = min(last.Sub(start)+limits.total, busyDialTimeout)
	}
	return start.Add(wait)
}

// dialAny connects to a backend. For an IPv6 client it first tries the backend's IPv6 address, so that the task sees
// the client's own address.
func (p *publisher) dialAny(ctx context.Context, b PortBackend, client caller, target uint16) (duplex, error) {
	if a := client.addr.Addr(); b.Addr6.IsValid() && a.Is6() && isOutside(p.run.proxy.tables(), a) {
		c, err := p.dial(ctx, b, client, netip.AddrPortFrom(b.Addr6, target))
		if !errors.Is(err, errRefused) {
			return c, err
		}
	}
	return p.dial(ctx, b, client, netip.AddrPortFrom(b.Addr, target))
}

// timedOut reports whether there was no answer, as opposed to a refusal.
func timedOut(err error) bool {
	var t net.Error
	return errors.As(err, &t) && t.Timeout()
}

func (p *publisher) dial(ctx context.Context, b PortBackend, client caller, task netip.AddrPort) (duplex, error) {
	if b.Node.IsValid() {
		return p.dialPeer(ctx, b.Node, client, task)
	}
	var c duplex
	var err error
	if client.near {
		c, err = p.dialNear(ctx, client.addr, task)
	} else {
		c, err = p.dialTask(ctx, client.addr, task)
	}
	if err != nil {
		p.avoid.add(task.Addr())
		return nil, err
	}
	return c, nil
}

// dialTask connects to a task of this node through the stack, with the client's address as the source.
func (p *publisher) dialTask(ctx context.Context, client, task netip.AddrPort) (*stackConn, error) {
	ctx, cancel := context.WithTimeout(ctx, p.run.proxy.limits.task)
	defer cancel()
	src := p.run.proxy.streamSource(client, task.Addr())
	if !src.Addr().IsValid() {
		return nil, fmt.Errorf("dial task %s: its network has no address for the client", task)
	}
	if l := p.run.proxy.link(task.Addr()); l != nil {
		end, err := l.handshakes.begin(ctx, task.Port(), p.run.proxy.limits.task/2) // the rest is for the handshake
		if err != nil {
			return nil, fmt.Errorf("dial task %s: wait for other handshakes: %w", task, err)
		}
		defer end()
	}
	c, err := p.run.ip.dialTCP(ctx, src, task)
	if t := p.run.proxy.tables(); errors.Is(err, errRefused) && t.Fallbacks[task.Addr()].IsValid() {
		other := netip.AddrPortFrom(t.Fallbacks[task.Addr()], task.Port())
		c, err = p.run.ip.dialTCP(ctx, p.run.proxy.streamSource(client, other.Addr()), other)
	}
	if err != nil {
		return nil, fmt.Errorf("dial task %s: %w", task, err)
	}
	return c.withLocalTask(), nil
}

func addrPortOf(a net.Addr) netip.AddrPort {
	t, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.AddrPort{}
	}
	ap := t.AddrPort()
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

const (
	// remoteLinger is how long the task's node may take to send more data after the task is gone.
	remoteLinger = time.Second
	// clientLinger is how long the client may read nothing while there is still data of a task that is gone, or that
	// has reset the connection.
	clientLinger = tcpconn.Patience
)

// taskConn is a client's connection joined with one to a task, or to the task's node. For egress, the task's server
// takes the place of the client. A task has often just answered when it ends. So what it has sent still reaches the
// client after the task has left the tables.
type taskConn struct {
	client, task duplex
	remote       bool // the connection leads to the task's node
	// claim is what the budget has admitted. It is released when the connections have ended.
	claim budget.Claim
	// traffic counts the data. It is nil on the task's node if the client is another node's.
	traffic *counters
	// gate counts the client until the connections have ended. It may be nil.
	gate *gate.Gate

	chunks atomic.Uint64 // number of chunks that the client got
	sent   atomic.Bool   // the client got all of them, and the end
	ended  atomic.Bool
}

// start joins the connections until both have ended, and then calls done. It does not wait for that.
func (c *taskConn) start(r *proxyRun, done func()) {
	if !r.add() {
		c.discard(r)
		done()
		return
	}
	r.splice(c.client, c.task, c.claim, c.traffic, func(ended bool) {
		c.chunks.Add(1)
		if ended {
			c.sent.Store(true)
		}
	}, func() {
		defer r.done()
		c.ended.Store(true)
		done()
		c.release(r)
	})
}

// discard ends connections that cannot be started.
func (c *taskConn) discard(r *proxyRun) {
	c.cut()
	c.release(r)
}

func (c *taskConn) release(r *proxyRun) {
	c.gate.Leave()
	r.release(c.claim)
}

// cut ends both connections at once.
func (c *taskConn) cut() {
	c.task.abort()
	if c.sent.Load() {
		_ = c.client.Close() // the kernel still sends what the client has not read
		return
	}
	c.client.abort()
}

// drain ends the connection of a task that has left the tables. It lingers if the task's last data may still be on its
// way to the client.
func (c *taskConn) drain() {
	switch {
	case hasEnded(c.task):
		c.linger(c.chunks.Load(), clientLinger)
	case c.remote: // only its node knows whether there is more data
		c.linger(c.chunks.Load(), remoteLinger)
	default:
		c.cut()
	}
}

// linger cuts the connection once there was no new data for a while.
func (c *taskConn) linger(seen uint64, patience time.Duration) {
	time.AfterFunc(patience, func() {
		if c.ended.Load() {
			return
		}
		now := c.chunks.Load()
		switch {
		case now != seen:
			c.linger(now, patience)
		case patience < clientLinger && hasEnded(c.task):
			c.linger(now, clientLinger)
		default:
			c.cut()
		}
	})
}

// hasEnded reports whether the peer has ended its direction or reset the connection. There may be unread data.
func hasEnded(d duplex) bool {
	if c, ok := d.(*kernelConn); ok {
		return c.hasEnded()
	}
	s, ok := d.(*stackConn)
	if !ok {
		return false
	}
	switch tcp.EndpointState(s.ep.State()) {
	case tcp.StateCloseWait, tcp.StateLastAck, tcp.StateClosing, tcp.StateTimeWait, tcp.StateClose, tcp.StateError:
		return true
	}
	return false
}
