package mesh

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

const (
	// rxMessages is how many (coalesced) datagrams a system call receives.
	rxMessages = 8
	maxUDP     = 65535
	// maxSegments is the kernel's limit for the segments of a UDP GSO send (UDP_MAX_SEGMENTS was 64 before Linux 6.9).
	maxSegments = 64
	// maxGSO is the most payload that stays below 64 KiB with the headers of UDP, IPv6, a VLAN and Ethernet. The kernel
	// would split more in software, instead of leaving that to the network card.
	maxGSO = maxUDP - 8 - 40 - 4 - 14
)

// A socket sends and receives batches of datagrams with sendmmsg and recvmmsg. One goroutine receives; any number send.
// The system calls are raw, like those of netstack's links: they never block, so the runtime need not prepare for that.
type socket struct {
	conn   *net.UDPConn
	raw    syscall.RawConn
	v6     bool
	logger *slog.Logger
	gso    atomic.Bool                        // false for good once the network card has refused GSO
	fault  func(segmented bool) syscall.Errno // makes sends fail in tests; nil: none
	rx     receiver
	tx     sync.Pool // *sender
}

// mmsghdr is the kernel's struct mmsghdr.
type mmsghdr struct {
	hdr unix.Msghdr
	n   uint32
}

// segmented reports whether the kernel has to split the message into datagrams.
func (m *mmsghdr) segmented() bool { return m.hdr.Iovlen > 1 }

func newSocket(c *net.UDPConn, v6 bool, logger *slog.Logger) (*socket, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{conn: c, raw: raw, v6: v6, logger: logger}
	err = raw.Control(func(fd uintptr) {
		_, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_SEGMENT)
		s.gso.Store(err == nil)
	})
	if err != nil {
		return nil, err
	}
	s.rx.init()
	s.tx.New = func() any { return newSender() }
	return s, nil
}

func (s *socket) close() error { return s.conn.Close() }

// A receiver is the state of the goroutine that receives. Coalesced datagrams arrive in its own large buffers and are
// copied out one by one, so the buffers of package device need only hold a single datagram.
type receiver struct {
	bufs  [rxMessages][]byte
	names [rxMessages]unix.RawSockaddrInet6
	oob   [rxMessages][64]byte
	iov   [rxMessages]unix.Iovec
	msgs  [rxMessages]mmsghdr
	next  int // the message that take splits, below n
	n     int
	off   int       // of the next segment in it
	last  *endpoint // of the last datagram: most datagrams come from few senders

	read func(fd uintptr) bool
	errs syscall.Errno
}

func (r *receiver) init() {
	for i := range r.bufs {
		r.bufs[i] = make([]byte, maxUDP)
	}
	r.read = func(fd uintptr) bool {
		for {
			r.prepare()
			n, _, errno := syscall.RawSyscall6(
				unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(&r.msgs[0])), rxMessages, unix.MSG_DONTWAIT, 0, 0)
			if errno == unix.EINTR {
				continue
			}
			r.n, r.errs = int(n), errno
			if errno != 0 {
				r.n = 0
			}
			return errno != unix.EAGAIN
		}
	}
}

func (r *receiver) prepare() {
	for i := range r.msgs {
		r.iov[i].Base = &r.bufs[i][0]
		r.iov[i].SetLen(maxUDP)
		h := &r.msgs[i].hdr
		h.Name = (*byte)(unsafe.Pointer(&r.names[i]))
		h.Namelen = unix.SizeofSockaddrInet6
		h.Iov = &r.iov[i]
		h.SetIovlen(1)
		h.Control = &r.oob[i][0]
		h.SetControllen(len(r.oob[i]))
		h.Flags = 0
	}
}

// receive is a conn.ReceiveFunc.
func (s *socket) receive(bufs [][]byte, sizes []int, eps []conn.Endpoint) (int, error) {
	r := &s.rx
	for r.next == r.n {
		r.next, r.off = 0, 0
		if err := s.raw.Read(r.read); err != nil {
			r.n = 0
			return 0, err
		}
		if r.errs != 0 && r.errs != unix.ECONNREFUSED {
			return 0, r.errs
		}
	}
	n := 0
	for n < len(bufs) && r.next < r.n {
		n += r.take(bufs[n:], sizes[n:], eps[n:])
	}
	return n, nil
}

// take copies datagrams out of the message at next, as many as there is room for.
func (r *receiver) take(bufs [][]byte, sizes []int, eps []conn.Endpoint) int {
	m := &r.msgs[r.next]
	data := r.bufs[r.next][:m.n]
	size, local := parseControl(r.oob[r.next][:m.hdr.Controllen])
	if size <= 0 || m.hdr.Flags&unix.MSG_TRUNC != 0 {
		size = len(data)
	}
	ep := r.endpoint(&r.names[r.next], local)
	n := 0
	for n < len(bufs) && r.off < len(data) {
		seg := data[r.off:min(r.off+size, len(data))]
		copy(bufs[n], seg)
		sizes[n], eps[n] = len(seg), ep // the device uses larger buffers after one that did not fit
		r.off += len(seg)
		n++
	}
	if r.off >= len(data) {
		r.next, r.off = r.next+1, 0
	}
	return n
}

func (r *receiver) endpoint(sa *unix.RawSockaddrInet6, local netip.Addr) *endpoint {
	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&sa.Port))[:])
	var a netip.Addr
	if sa.Family == unix.AF_INET {
		a = netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(sa)).Addr)
	} else {
		a = netip.AddrFrom16(sa.Addr).Unmap()
		if a.IsLinkLocalUnicast() && a.Is6() {
			a = a.WithZone(strconv.Itoa(int(sa.Scope_id))) // without it the answer may leave through another interface
		}
	}
	addr := netip.AddrPortFrom(a, port)
	sameAsLast := r.last != nil && r.last.addr == addr && r.last.local == local
	if !sameAsLast || r.last.stale.Load() {
		r.last = &endpoint{addr: addr, local: local}
	}
	return r.last
}

// parseControl returns the size of the datagrams that the kernel has coalesced (UDP_GRO), 0 for a single one, and the
// address that they were sent to.
func parseControl(oob []byte) (size int, local netip.Addr) {
	for len(oob) >= unix.SizeofCmsghdr {
		h, data, rest, err := unix.ParseOneSocketControlMessage(oob)
		if err != nil {
			return 0, netip.Addr{}
		}
		switch {
		case h.Level == unix.SOL_UDP && h.Type == unix.UDP_GRO && len(data) >= 2:
			size = int(binary.NativeEndian.Uint16(data))
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && len(data) >= unix.SizeofInet4Pktinfo:
			local = netip.AddrFrom4((*unix.Inet4Pktinfo)(unsafe.Pointer(&data[0])).Spec_dst)
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && len(data) >= unix.SizeofInet6Pktinfo:
			// A link-local address belongs to the interface, which the peer's zone names.
			if a := netip.AddrFrom16((*unix.Inet6Pktinfo)(unsafe.Pointer(&data[0])).Addr); !a.IsLinkLocalUnicast() {
				local = a
			}
		}
		oob = rest
	}
	return size, local
}

// A sender holds the arguments and results of the sendmmsg calls for one batch.
type sender struct {
	name  unix.RawSockaddrInet6
	iov   [conn.IdealBatchSize]unix.Iovec
	msgs  [conn.IdealBatchSize]mmsghdr
	oob   [conn.IdealBatchSize][64]byte // segment size and source address
	local netip.Addr                    // the source address
	first int
	n     int
	done  int
	errs  syscall.Errno
	write func(fd uintptr)
	retry func(fd uintptr) bool
}

func newSender() *sender {
	w := &sender{}
	w.write = func(fd uintptr) { w.sendmmsg(fd) }
	w.retry = func(fd uintptr) bool {
		w.sendmmsg(fd)
		return w.errs != unix.EAGAIN
	}
	return w
}

func (w *sender) sendmmsg(fd uintptr) {
	for {
		n, _, errno := syscall.RawSyscall6(
			unix.SYS_SENDMMSG, fd, uintptr(unsafe.Pointer(&w.msgs[w.first])), uintptr(w.n-w.first), 0, 0, 0)
		if errno == unix.EINTR {
			continue
		}
		w.done, w.errs = int(n), errno
		if errno != 0 {
			w.done = 0
		}
		return
	}
}

// send sends all datagrams. They are sent one by one if the network card refuses segmentation (EIO), or if the segments
// do not fit this path (EINVAL, EMSGSIZE).
func (s *socket) send(bufs [][]byte, ep *endpoint) error {
	if len(bufs) > conn.IdealBatchSize {
		return errors.New("batch too large")
	}
	w := s.tx.Get().(*sender)
	defer s.tx.Put(w)
	defer w.clear()
	namelen := w.setName(ep.addr, s.v6)
	w.local = ep.SrcIP()
	const noGSO = false
	gso := s.gso.Load() && len(bufs) > 1
	w.fill(bufs, namelen, gso)
	err := s.flush(w)
	if gso && err != nil {
		switch {
		case errors.Is(err, unix.EIO):
			s.gso.Store(false)
			s.logger.Info("UDP segmentation offload is refused and left out", "addr", s.conn.LocalAddr())
		case !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EMSGSIZE):
			return err
		}
		// Some datagrams may be sent a second time: WireGuard drops duplicates.
		w.fill(bufs, namelen, noGSO)
		err = s.flush(w)
	}
	if err != nil && w.local.IsValid() && !errors.Is(err, unix.EMSGSIZE) { // the source address may be gone
		ep.ClearSrc()
		w.local = netip.Addr{}
		w.fill(bufs, namelen, noGSO)
		err = s.flush(w)
	}
	return err
}

// flush sends the messages of w, and skips those that fail.
func (s *socket) flush(w *sender) error {
	var failed error
	for w.first < w.n {
		err := s.raw.Control(w.write)
		if err == nil && w.errs == unix.EAGAIN {
			err = s.raw.Write(w.retry)
		}
		if err != nil {
			return err
		}
		if s.fault != nil {
			w.errs = s.fault(w.msgs[w.first].segmented())
		}
		if w.errs != 0 {
			failed = w.errs
			if w.msgs[w.first].segmented() {
				return failed // send decides what to do
			}
			w.done = 1
		}
		w.first += w.done
	}
	return failed
}

func (w *sender) setName(addr netip.AddrPort, v6 bool) uint32 {
	w.name = unix.RawSockaddrInet6{}
	if v6 {
		w.name.Family = unix.AF_INET6
		w.name.Addr = addr.Addr().As16()
		w.name.Scope_id = scope(addr.Addr().Zone())
		binary.BigEndian.PutUint16((*[2]byte)(unsafe.Pointer(&w.name.Port))[:], addr.Port())
		return unix.SizeofSockaddrInet6
	}
	sa := (*unix.RawSockaddrInet4)(unsafe.Pointer(&w.name))
	sa.Family = unix.AF_INET
	sa.Addr = addr.Addr().As4()
	binary.BigEndian.PutUint16((*[2]byte)(unsafe.Pointer(&sa.Port))[:], addr.Port())
	return unix.SizeofSockaddrInet4
}

func scope(zone string) uint32 {
	if zone == "" {
		return 0
	}
	if i, err := strconv.Atoi(zone); err == nil {
		return uint32(i)
	}
	if i, err := net.InterfaceByName(zone); err == nil {
		return uint32(i.Index)
	}
	return 0
}

// fill turns datagrams into messages. With gso, a run of datagrams of the same size (the last one may be smaller)
// becomes one message, which the kernel splits again. Nothing is copied.
func (w *sender) fill(bufs [][]byte, namelen uint32, gso bool) {
	w.first, w.n = 0, 0
	for i := 0; i < len(bufs); {
		run := 1
		if gso {
			run = runLength(bufs[i:])
		}
		for j := i; j < i+run; j++ {
			w.iov[j].Base = unsafe.SliceData(bufs[j])
			w.iov[j].SetLen(len(bufs[j]))
		}
		m := &w.msgs[w.n]
		*m = mmsghdr{}
		m.hdr.Name = (*byte)(unsafe.Pointer(&w.name))
		m.hdr.Namelen = namelen
		m.hdr.Iov = &w.iov[i]
		m.hdr.SetIovlen(run)
		control := 0
		if run > 1 {
			control = putSegmentSize(w.oob[w.n][:], len(bufs[i]))
		}
		if w.local.IsValid() {
			control += putLocal(w.oob[w.n][control:], w.local)
		}
		if control > 0 {
			m.hdr.Control = &w.oob[w.n][0]
			m.hdr.SetControllen(control)
		}
		w.n++
		i += run
	}
}

// runLength returns how many of the datagrams, from the first, fit into one segmented message.
func runLength(bufs [][]byte) int {
	size, total := len(bufs[0]), len(bufs[0])
	n := 1
	for n < len(bufs) && n < maxSegments {
		next := len(bufs[n])
		if next > size || total+next > maxGSO {
			break
		}
		total += next
		n++
		if next < size { // only the last segment may be shorter
			break
		}
	}
	return n
}

// putSegmentSize writes a UDP_SEGMENT control message and returns its length.
func putSegmentSize(b []byte, size int) int {
	n := unix.CmsgSpace(2)
	clear(b[:n])
	h := (*unix.Cmsghdr)(unsafe.Pointer(&b[0]))
	h.Level, h.Type = unix.SOL_UDP, unix.UDP_SEGMENT
	h.SetLen(unix.CmsgLen(2))
	binary.NativeEndian.PutUint16(b[unix.CmsgLen(0):], uint16(size))
	return n
}

// putLocal writes a control message with the source address, and returns its length.
func putLocal(b []byte, a netip.Addr) int {
	h := (*unix.Cmsghdr)(unsafe.Pointer(&b[0]))
	size := unix.SizeofInet4Pktinfo
	if a.Is4() {
		h.Level, h.Type = unix.IPPROTO_IP, unix.IP_PKTINFO
		*(*unix.Inet4Pktinfo)(unsafe.Pointer(&b[unix.CmsgLen(0)])) = unix.Inet4Pktinfo{Spec_dst: a.As4()}
	} else {
		size = unix.SizeofInet6Pktinfo
		h.Level, h.Type = unix.IPPROTO_IPV6, unix.IPV6_PKTINFO
		*(*unix.Inet6Pktinfo)(unsafe.Pointer(&b[unix.CmsgLen(0)])) = unix.Inet6Pktinfo{Addr: a.As16()}
	}
	h.SetLen(unix.CmsgLen(size))
	return unix.CmsgSpace(size)
}

// clear drops the references to the datagrams.
func (w *sender) clear() {
	clear(w.iov[:])
	clear(w.msgs[:w.n])
}
