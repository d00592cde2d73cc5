package netstack

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// acceptPause is the wait after an error of a listener or socket, such as an accept without a free descriptor.
const acceptPause = 100 * time.Millisecond

// portReader reads the clients or the datagrams of a published port's socket. It has a goroutine only while there are
// some, because a media server publishes thousands of ports and uses few at a time.
type portReader struct {
	run    *proxyRun
	socket io.Closer
	// next waits for a client or a datagram, and passes it on.
	next func() error
	// raw and setDeadline are nil if the socket is not the kernel's. Then the goroutine stays.
	raw         syscall.RawConn
	setDeadline func(time.Time) error
	deadline    time.Time
	nap         nap
}

// readPort begins to read a socket, until the result is closed. The socket's descriptor counts in the budget meanwhile.
func (r *proxyRun) readPort(socket io.Closer, next func() error) *portReader {
	p := &portReader{run: r, socket: socket, next: next}
	switch s := socket.(type) {
	case *net.TCPListener:
		p.raw, _ = s.SyscallConn()
		p.setDeadline = s.SetDeadline
	case *net.UDPConn:
		p.raw, _ = s.SyscallConn()
		p.setDeadline = s.SetReadDeadline
	}
	r.proxy.budget.SetAside(1)
	switch {
	case !r.add():
	case p.raw == nil:
		p.wake()
	default:
		p.nap.sleep(&r.poller, p.raw, p.wake)
	}
	return p
}

func (p *portReader) wake() { go p.read() }

func (p *portReader) read() {
	for {
		if now := time.Now(); p.raw != nil && p.deadline.Sub(now) < idleAfter/2 {
			p.deadline = now.Add(idleAfter)
			_ = p.setDeadline(p.deadline) // next fails, too
		}
		switch err := p.next(); {
		case err == nil:
		case errors.Is(err, syscall.ECONNREFUSED): // the kernel reports that an earlier client is unreachable
		case p.raw != nil && errors.Is(err, os.ErrDeadlineExceeded):
			p.nap.sleep(&p.run.poller, p.raw, p.wake)
			return
		case errors.Is(err, net.ErrClosed), ctxtime.Sleep(p.run.ctx, acceptPause) != nil:
			p.run.done()
			return
		}
	}
}

// Close closes the socket. It must be called once.
func (p *portReader) Close() error {
	defer p.nap.end()
	p.run.proxy.budget.SetAside(-1)
	return p.socket.Close()
}
