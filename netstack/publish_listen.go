package netstack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
)

// acceptPause is the wait after an error of a listener or socket, such as an accept without a free descriptor.
const acceptPause = 100 * time.Millisecond

func (k portKey) String() string { return k.protocol + "/" + strconv.Itoa(int(k.port)) }

// newSockets are the Sockets of a process that inherits none.
type newSockets struct{}

func (newSockets) Listen(_, _ string, open func() (net.Listener, error)) (net.Listener, error) {
	return open()
}

func (newSockets) ListenPacket(_, _ string, open func() (net.PacketConn, error)) (net.PacketConn, error) {
	return open()
}

// publishedPort is a published port with at least one serving backend.
type publishedPort struct {
	pub   *publisher
	key   portKey
	pick  picker
	table atomic.Pointer[portTable]
	// accepted is when a backend has last accepted a client.
	accepted atomic.Pointer[time.Time]

	open []publishedListener // guarded by publisher.mu
}

// publishedListener is a published port at one address; the zero Addr is all addresses.
type publishedListener struct {
	at netip.Addr
	io.Closer
	udp *udpSocket // nil for TCP
}

func newPublishedPort(p *publisher, key portKey, table *portTable) *publishedPort {
	port := &publishedPort{pub: p, key: key}
	port.table.Store(table)
	port.pick.init()
	return port
}

// listen opens the port at each address where it must be open, and closes it at others. Accepted connections stay. The
// error says what the user can do. It is no error if the host lacks an address of the port, unless only tasks of this
// host serve the port.
func (p *publishedPort) listen() error {
	table := p.table.Load()
	want := p.pub.addrsOf(table.at)
	p.open = slices.DeleteFunc(p.open, func(l publishedListener) bool {
		if slices.Contains(want, l.at) {
			return false
		}
		_ = l.Close() // first, because it may conflict with the new listeners
		return true
	})
	var errs []error
	var missing error
	for _, at := range want {
		if slices.ContainsFunc(p.open, func(l publishedListener) bool { return l.at == at }) {
			continue
		}
		l, err := p.listenAt(at)
		switch {
		case err == nil:
			p.open = append(p.open, l)
		case len(table.at) > 0 && errors.Is(err, syscall.EADDRNOTAVAIL):
			missing = explainListen(p.key, at, err)
		default:
			errs = append(errs, explainListen(p.key, at, err))
		}
	}
	if len(errs) == 0 && len(p.open) == 0 && table.host {
		return missing
	}
	return errors.Join(errs...)
}

func (p *publishedPort) listenAt(at netip.Addr) (publishedListener, error) {
	if err := p.pub.mayListen(at); err != nil {
		return publishedListener{}, err
	}
	addr := publishAddr(at, p.key.port)
	lc := net.ListenConfig{KeepAlive: -1} // accept sets it, also for an inherited socket
	lc.SetMultipathTCP(false)             // Go's default is true, which is slower
	if p.key.protocol == "udp" {
		s, err := p.listenUDP(&lc, addr)
		return publishedListener{at: at, Closer: s, udp: s}, err
	}
	ln, err := p.pub.sockets.Listen("tcp", addr, func() (net.Listener, error) {
		return lc.Listen(p.pub.run.ctx, "tcp", addr)
	})
	if err == nil {
		p.pub.run.spawn(func() { p.accept(ln) })
	}
	return publishedListener{at: at, Closer: ln}, err
}

func (p *publishedPort) close() {
	for _, l := range p.open {
		_ = l.Close()
	}
	p.open = nil
}

func (p *publishedPort) accept(ln net.Listener) {
	for {
		c, err := ln.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) || ctxtime.Sleep(p.pub.run.ctx, acceptPause) != nil {
				return
			}
			continue
		}
		if tcp, ok := c.(*net.TCPConn); ok {
			_ = tcp.SetKeepAliveConfig(hostKeepalive)
			limitUnsent(tcp)
		}
		client := duplexOf(c)
		if serve := p.table.Load().serve; serve != nil {
			if !p.pub.run.spawn(func() { serve(client) }) {
				client.abort()
			}
			continue
		}
		if !p.pub.run.spawn(func() { p.serve(client) }) {
			client.abort()
		}
	}
}

// explainListen adds to an error of listen which process has the port, or what the user can do.
func explainListen(key portKey, at netip.Addr, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EADDRINUSE):
		if owner := portOwner(key, at); owner != "" {
			return fmt.Errorf("port %d: address already in use by %s", key.port, owner)
		}
		return fmt.Errorf("port %d: address already in use", key.port)
	case errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EPERM):
		alt := int(key.port) + 8000
		return fmt.Errorf("port %d needs privileges: publish %d, or lower net.ipv4.ip_unprivileged_port_start",
			key.port, alt)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("port %d: this host has no address %s to publish on", key.port, at)
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return fmt.Errorf("port %d: too many open files: raise the limit (ulimit -n) or publish fewer ports: %w",
			key.port, err)
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("port %d: %w", key.port, context.Canceled)
	}
	return fmt.Errorf("port %d: %w", key.port, err)
}
