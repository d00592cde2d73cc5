package dns

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// batchSize is the largest number of queries or replies that one system call moves.
const batchSize = 16

// socket receives queries from a UDP socket of the kernel, and sends replies, in batches. It holds no buffer while it
// waits, so tasks that make no queries use no memory. The socket never blocks, so the system calls are raw ones: the Go
// runtime need not know of them.
type socket struct {
	raw syscall.RawConn
	got *messages // the batch that was read
	err syscall.Errno
	try func(fd uintptr) bool
}

// mmsghdr is the kernel's struct mmsghdr.
type mmsghdr struct {
	hdr unix.Msghdr
	n   uint32
}

// messages is a batch of queries and the replies to them.
type messages struct {
	n     int
	bufs  [batchSize][maxQuery]byte
	names [batchSize]unix.RawSockaddrInet6
	iov   [batchSize]unix.Iovec
	msgs  [batchSize]mmsghdr
	// Replies that are to be sent.
	out     [batchSize]mmsghdr
	outIov  [batchSize]unix.Iovec
	replies int
	sent    int
	err     syscall.Errno
	write   func(fd uintptr)
}

var messagesPool = sync.Pool{New: func() any {
	m := &messages{}
	m.write = m.sendmmsg
	return m
}}

func newSocket(c *net.UDPConn) (*socket, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{raw: raw}
	s.try = s.recvmmsg
	return s, nil
}

// read waits for the next queries. The caller puts them back into messagesPool.
func (s *socket) read() (*messages, error) {
	if err := s.raw.Read(s.try); err != nil {
		return nil, err
	}
	m := s.got
	s.got = nil
	if s.err != 0 {
		messagesPool.Put(m)
		return nil, os.NewSyscallError("recvmmsg", s.err)
	}
	return m, nil
}

func (s *socket) recvmmsg(fd uintptr) bool {
	m := messagesPool.Get().(*messages)
	m.prepare()
	for {
		n, _, err := syscall.RawSyscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(&m.msgs[0])), batchSize,
			unix.MSG_DONTWAIT, 0, 0)
		switch err {
		case unix.EINTR:
			continue
		case unix.EAGAIN:
			messagesPool.Put(m)
			return false
		case 0:
			m.n = int(n)
		}
		s.got, s.err = m, err
		return true
	}
}

func (m *messages) prepare() {
	m.n, m.replies = 0, 0
	for i := range m.msgs {
		m.iov[i] = iovec(m.bufs[i][:])
		h := &m.msgs[i].hdr
		*h = unix.Msghdr{Name: (*byte)(unsafe.Pointer(&m.names[i])), Namelen: unix.SizeofSockaddrInet6, Iov: &m.iov[i]}
		h.SetIovlen(1)
	}
}

func iovec(b []byte) unix.Iovec {
	v := unix.Iovec{Base: unsafe.SliceData(b)}
	v.SetLen(len(b))
	return v
}

// query returns query i.
func (m *messages) query(i int) []byte { return m.bufs[i][:m.msgs[i].n] }

// from returns the sender of query i.
func (m *messages) from(i int) *net.UDPAddr {
	sa := &m.names[i]
	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&sa.Port))[:])
	addr := netip.AddrFrom16(sa.Addr).Unmap()
	if sa.Family == unix.AF_INET {
		addr = netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(sa)).Addr)
	}
	return net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, port))
}

// reply keeps the reply to query i until send. It does nothing if msg is empty.
func (m *messages) reply(i int, msg []byte) {
	if len(msg) == 0 {
		return
	}
	m.outIov[m.replies] = iovec(msg)
	h := &m.out[m.replies].hdr
	*h = unix.Msghdr{Name: m.msgs[i].hdr.Name, Namelen: m.msgs[i].hdr.Namelen, Iov: &m.outIov[m.replies]}
	h.SetIovlen(1)
	m.replies++
}

// send sends the replies. It skips one that cannot be sent, and drops the rest if the socket is full: clients repeat
// their queries.
func (s *socket) send(m *messages) {
	for m.sent = 0; m.sent < m.replies; {
		if s.raw.Control(m.write) != nil || m.err == unix.EAGAIN {
			break
		}
	}
	clear(m.outIov[:m.replies])
}

func (m *messages) sendmmsg(fd uintptr) {
	n, _, err := syscall.RawSyscall6(unix.SYS_SENDMMSG, fd, uintptr(unsafe.Pointer(&m.out[m.sent])),
		uintptr(m.replies-m.sent), unix.MSG_DONTWAIT, 0, 0)
	m.err = err
	switch err {
	case 0:
		m.sent += int(n)
	case unix.EINTR:
	default:
		m.sent++
	}
}

// serveSocket serves a UDP socket of the kernel.
func (s *Server) serveSocket(ctx context.Context, c *net.UDPConn) {
	sock, err := newSocket(c)
	if err != nil {
		return // it is closed
	}
	for {
		m, err := sock.read()
		if err != nil {
			if !pauseForRetry(ctx, err) {
				return
			}
			continue
		}
		for i := range m.n {
			m.reply(i, s.respond(ctx, c, m.query(i), func() net.Addr { return m.from(i) }))
		}
		sock.send(m)

		messagesPool.Put(m)
	}
}
