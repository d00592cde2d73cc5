package netstack

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// A poller waits for input on all idle sockets of the host with one goroutine, which starts with the first
// socket. The zero value is ready.
type poller struct {
	mu      sync.Mutex
	entries map[uint64]*pollEntry
	last    uint64 // number used
	epoll   int
	wakeup  int // an eventfd with number 0, which ends the goroutine
	ended   chan struct{}
	closed  bool
}

// A nap is the state of a socket that may be waiting in a poller. The zero value is ready.
type nap struct {
	mu     sync.Mutex
	ended  bool
	asleep *pollEntry // while the socket has no reader
}

// pollEntry is an idle socket.
type pollEntry struct {
	poller *poller
	ready  func()
	nap    *nap
	number uint64
}

// sleep calls ready once when the socket has input, or end is called. ready must not wait.
func (n *nap) sleep(p *poller, socket syscall.RawConn, ready func()) {
	e := &pollEntry{poller: p, ready: ready, nap: n}
	n.mu.Lock()
	n.asleep = e
	ended := n.ended
	n.mu.Unlock()
	if ended || p.watch(socket, e) != nil {
		n.wake()
	}
}

// wake continues with reading, if the socket is idle.
func (n *nap) wake() {
	n.mu.Lock()
	e := n.asleep
	n.asleep = nil
	n.mu.Unlock()
	if e != nil {
		e.poller.forget(e)
		e.ready()
	}
}

// end wakes the reader of a socket that has been closed.
func (n *nap) end() {
	n.mu.Lock()
	n.ended = true
	n.mu.Unlock()
	n.wake()
}

var errPollerClosed = errors.New("the poller is closed")

// watch wakes an entry when its socket has something to read.
func (p *poller) watch(socket syscall.RawConn, e *pollEntry) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return errPollerClosed
	}
	if p.ended == nil {
		if err := p.start(); err != nil {
			return err
		}
	}
	p.last++
	e.number = p.last
	p.entries[e.number] = e
	var failed error
	err := socket.Control(func(fd uintptr) {
		failed = p.control(unix.EPOLL_CTL_ADD, int(fd), unix.EPOLLIN|unix.EPOLLRDHUP|unix.EPOLLONESHOT, e.number)
		if errors.Is(failed, unix.EEXIST) { // it was idle before
			failed = p.control(unix.EPOLL_CTL_MOD, int(fd), unix.EPOLLIN|unix.EPOLLRDHUP|unix.EPOLLONESHOT, e.number)
		}
	})
	err = errors.Join(err, failed)
	if err != nil { // it was closed meanwhile, which may have woken it already
		delete(p.entries, e.number)
	}
	return err
}

func (p *poller) control(op, fd int, events uint32, number uint64) error {
	return unix.EpollCtl(p.epoll, op, fd,
		&unix.EpollEvent{Events: events, Fd: int32(uint32(number)), Pad: int32(uint32(number >> 32))})
}

// start starts the goroutine. The caller holds mu.
func (p *poller) start() error {
	var err error
	if p.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return os.NewSyscallError("epoll_create1", err)
	}
	if p.wakeup, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err == nil {
		if err = p.control(unix.EPOLL_CTL_ADD, p.wakeup, unix.EPOLLIN, 0); err != nil {
			unix.Close(p.wakeup)
		}
	}
	if err != nil {
		unix.Close(p.epoll)
		return fmt.Errorf("poll idle connections: %w", err)
	}
	p.entries, p.ended = make(map[uint64]*pollEntry), make(chan struct{})
	go p.run()
	return nil
}

func (p *poller) run() {
	defer close(p.ended)
	events := make([]unix.EpollEvent, 64)
	for {
		n, err := unix.EpollWait(p.epoll, events, -1)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return // happens only for a wrong descriptor
		}
		for _, e := range events[:max(n, 0)] {
			number := uint64(uint32(e.Fd)) | uint64(uint32(e.Pad))<<32
			if number == 0 {
				return
			}
			p.mu.Lock()
			entry := p.entries[number]
			p.mu.Unlock()
			if entry != nil {
				entry.nap.wake()
			}
		}
	}
}

// forget removes an entry.
func (p *poller) forget(e *pollEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.entries, e.number)
}

// close ends the goroutine. No socket may be idle any more.
func (p *poller) close() {
	p.mu.Lock()
	p.closed = true
	ended := p.ended
	p.mu.Unlock()
	if ended == nil {
		return
	}
	_, _ = unix.Write(p.wakeup, []byte{1, 0, 0, 0, 0, 0, 0, 0})
	<-ended
	unix.Close(p.wakeup)
	unix.Close(p.epoll)
}
