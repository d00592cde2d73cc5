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
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
)

func (k portKey) String() string { return k.protocol + "/" + strconv.Itoa(int(k.port)) }

// newSockets are the Sockets of a process that inherits none.
type newSockets struct{}

func (newSockets) Listen(_, _ string, open func() (net.Listener, error)) (net.Listener, error) {
	return open()
}

func (newSockets) ListenPacket(_, _ string, open func() (net.PacketConn, error)) (net.PacketConn, error) {
	return open()
}

// publishedPort is a published port with at least one serving backend, or whose clients wait for one.
type publishedPort struct {
	pub   *publisher
	key   portKey
	pick  picker
	table atomic.Pointer[portTable]
	// accepted is when a backend has last accepted a client.
	accepted atomic.Pointer[time.Time]
	// resuming is held while a datagram that has waited is forwarded, so that a client's first ones share one flow.
	resuming sync.Mutex

	// publisher.mu guards these.
	open []publishedListener
	// inUse names the process that has the port, as of inUseAt. The search takes seconds if there are many sockets.
	inUse   error
	inUseAt time.Time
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
func (p *publishedPort) listen(round *listenRound) error {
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
		l, err := p.listenAt(at, round.mayOpen(table))
		switch {
		case err == nil:
			p.open = append(p.open, l)
		case len(table.at) > 0 && errors.Is(err, syscall.EADDRNOTAVAIL):
			missing = explainListen(p.key, at, err)
		case errors.Is(err, syscall.EADDRINUSE):
			errs = append(errs, p.explainInUse(round, at))
		default:
			errs = append(errs, explainListen(p.key, at, err))
		}
	}
	if len(errs) == 0 {
		p.inUse = nil
	}
	if len(errs) == 0 && len(p.open) == 0 && table.host {
		return missing
	}
	return errors.Join(errs...)
}

func (p *publishedPort) listenAt(at netip.Addr, hasFile bool) (publishedListener, error) {
	if err := p.pub.mayListen(at); err != nil {
		return publishedListener{}, err
	}
	if !hasFile {
		return publishedListener{}, syscall.EMFILE
	}
	addr := publishAddr(at, p.key.port)
	lc := net.ListenConfig{KeepAlive: -1} // accept sets it, also for an inherited socket
	lc.SetMultipathTCP(false)             // Go's default is true, which is slower
	if p.key.protocol == "udp" {
		s, err := p.listenUDP(&lc, addr)
		if err != nil {
			return publishedListener{}, err
		}
		reader := p.pub.run.readPort(s.UDPConn, func() error { return p.receive(s) })
		return publishedListener{at: at, Closer: reader, udp: s}, nil
	}
	ln, err := p.pub.sockets.Listen("tcp", addr, func() (net.Listener, error) {
		return lc.Listen(p.pub.run.ctx, "tcp", addr)
	})
	if err != nil {
		return publishedListener{}, err
	}
	return publishedListener{at: at, Closer: p.pub.run.readPort(ln, func() error { return p.accept(ln) })}, nil
}

func (p *publishedPort) close() {
	for _, l := range p.open {
		_ = l.Close()
	}
	p.open = nil
}

// accept waits for a client, and starts to serve it.
func (p *publishedPort) accept(ln net.Listener) error {
	c, err := ln.Accept()
	if err != nil {
		return err
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(hostKeepalive)
		limitUnsent(tcp)
	}
	client := duplexOf(c)
	serve := func() { p.serve(client) }
	if site := p.table.Load().serve; site != nil {
		serve = func() { site(client) }
	}
	if !p.pub.run.spawn(serve) {
		client.abort()
	}
	return nil
}

const (
	// A service with largeRange ports or more leaves an eighth of the descriptors to the node's connections, up to
	// maxSparedFiles.
	largeRange     = 100
	maxSparedFiles = 1024
	// maxOwnerSearches is for how many ports of a round the process is named. Each search reads all of /proc, so
	// its result is kept for ownerMemory.
	maxOwnerSearches = 4
	ownerMemory      = 10 * time.Minute
)

// listenRound is one attempt to open all ports.
type listenRound struct {
	budget   *budget.Account
	spared   int64 // descriptors
	searches int
}

func newListenRound(b *budget.Account) *listenRound {
	return &listenRound{budget: b, spared: min(openFileLimit()/8, maxSparedFiles)}
}

// mayOpen reports whether the node can spare a descriptor for a port.
func (r *listenRound) mayOpen(port *portTable) bool {
	return port.servicePorts < largeRange || r.budget.FreeFiles() > r.spared
}

// explainInUse returns the error for a port that another socket has at an address.
func (p *publishedPort) explainInUse(round *listenRound, at netip.Addr) error {
	round.searches++
	if round.searches > maxOwnerSearches {
		return portInUse(p.key, "")
	}
	if p.inUse == nil || time.Since(p.inUseAt) > ownerMemory {
		p.inUse, p.inUseAt = portInUse(p.key, portOwner(p.key, at)), time.Now()
	}
	return p.inUse
}

// portInUse returns the error for a port that another socket has. owner may be "".
func portInUse(key portKey, owner string) error {
	if owner == "" {
		return fmt.Errorf("port %d: address already in use", key.port)
	}
	return fmt.Errorf("port %d: address already in use by %s", key.port, owner)
}

// explainListen adds to an error of listen which process has the port, or what the user can do.
func explainListen(key portKey, at netip.Addr, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EADDRINUSE):
		return portInUse(key, portOwner(key, at))
	case errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EPERM):
		alt := int(key.port) + 8000
		return fmt.Errorf("port %d needs privileges: publish %d, or lower net.ipv4.ip_unprivileged_port_start",
			key.port, alt)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("port %d: this host has no address %s to publish on", key.port, at)
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return fmt.Errorf("port %d: too many open files: raise the limit (ulimit -Hn, or LimitNOFILE in the node's "+
			"unit) well above the number of ports, and restart the node", key.port)
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("port %d: %w", key.port, context.Canceled)
	}
	return fmt.Errorf("port %d: %w", key.port, err)
}
