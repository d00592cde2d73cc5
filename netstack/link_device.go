package netstack

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

const ethLen = 14

// maxParts bounds the parts of one frame: its header, and those of a merged super-packet.
const maxParts = packet.MaxParts + 1

// A device reads and writes frames at a link's file, one per system call, through the runtime's poller. One goroutine
// reads. Any number may write at once.
//
// The file never blocks, so the system calls are raw: the runtime does not know of them, and does not give the
// processor to another thread in the middle of a packet. That was two fifths of the agent's time for small packets.
// Others that share the file must not make it blocking: a raw call that blocks would stop the whole program.
type device struct {
	kind Kind
	file *os.File
	raw  syscall.RawConn
	// to and from are the Ethernet addresses of frames that are written (Packet).
	to, from [6]byte

	// The state of the reader. read is created once, so that reading does not allocate.
	read func(fd uintptr) bool
	pkt  packet.Packet
	err  error
	idle func() // called before the reader sleeps

	writers sync.Pool // *deviceWrite
}

var (
	errNoFile = errors.New("link has no file")
	errMAC    = errors.New("packet link needs the hardware address of the task's end")
)

// openDevice owns the file, even if it fails. The device calls idle before the reader sleeps.
func openDevice(cfg *LinkConfig, idle func()) (*device, error) {
	if cfg.File == nil {
		return nil, errNoFile
	}
	d := &device{kind: cfg.Kind, idle: idle}
	switch cfg.Kind {
	case TUN, SocketPair:
	case Packet:
		if len(cfg.MAC) != len(d.to) {
			cfg.File.Close()
			return nil, errMAC
		}
		copy(d.to[:], cfg.MAC)
		copy(d.from[:], cfg.MAC)
		d.from[0] = d.from[0]&^1 | 2 // locally administered
		d.from[5] ^= 0xff
	default:
		cfg.File.Close()
		return nil, fmt.Errorf("unknown kind %d of link", cfg.Kind)
	}
	if err := d.adopt(cfg.File); err != nil {
		return nil, err
	}
	d.read = d.readOne
	d.writers.New = func() any { return newDeviceWrite() }
	return d, nil
}

// adopt makes the file pollable. A file that came over a socket may be in blocking mode, and os.File does not change
// that later. So adopt uses a duplicate.
func (d *device) adopt(f *os.File) error {
	defer f.Close()
	raw, err := f.SyscallConn()
	if err != nil {
		return fmt.Errorf("link's file: %w", err)
	}
	fd, dupErr := -1, error(nil)
	if err := raw.Control(func(old uintptr) { fd, dupErr = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 3) }); err != nil {
		return fmt.Errorf("link's file: %w", err)
	}
	if dupErr != nil {
		return fmt.Errorf("duplicate link's file: %w", dupErr)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		unix.Close(fd)
		return fmt.Errorf("make link's file nonblocking: %w", err)
	}
	d.file = os.NewFile(uintptr(fd), f.Name())
	d.raw, err = d.file.SyscallConn()
	return err
}

// disableOffloads makes the task's kernel segment its packets and compute their checksums itself (TUN only).
func (d *device) disableOffloads() error {
	if d.kind != TUN {
		return nil
	}
	var failed error
	err := d.raw.Control(func(fd uintptr) { failed = unix.IoctlSetInt(int(fd), unix.TUNSETOFFLOAD, 0) })
	if err != nil {
		return err
	}
	return os.NewSyscallError("ioctl TUNSETOFFLOAD", failed)
}

func (d *device) close() error { return d.file.Close() }

// readPacket waits for the next IP packet. The caller owns it, and may pass it to the next call, which uses its buffer
// again.
func (d *device) readPacket(p *packet.Packet) error {
	d.pkt, d.err = p.Take(), nil
	if err := d.raw.Read(d.read); err != nil {
		d.pkt.Release()
		return err
	}
	*p = d.pkt.Take()
	return d.err
}

// errSkip means that the frame has no IP packet.
var errSkip = errors.New("not an IP frame")

// readOne tries to read one frame, and reports whether it is done. It holds no buffer while the reader waits, so idle
// links need none.
func (d *device) readOne(fd uintptr) bool {
	if d.pkt.Empty() {
		var ok bool
		if d.pkt, ok = packet.New(packet.MaxSize); !ok {
			return d.discard(fd)
		}
	}
	b := d.pkt.Frame(d.headerLen())
	got, _, err := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))),
		uintptr(len(b)))
	for err == unix.EINTR {
		got, _, err = syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))),
			uintptr(len(b)))
	}
	if err == unix.EAGAIN {
		d.pkt.Release()
		d.idle()
		return false
	}
	if err != 0 {
		d.err = os.NewSyscallError("read", err)
		return true
	}
	n := int(got)
	d.err = d.decode(b[:n], n)
	return true
}

var errNoBuffer = errors.New("bound on packet buffers reached")

// discard reads and drops a frame.
func (d *device) discard(fd uintptr) bool {
	var b [packet.VnetLen]byte
	if _, err := unix.Read(int(fd), b[:]); err == unix.EAGAIN {
		d.idle()
		return false
	}
	d.err = errNoBuffer
	return true
}

func (d *device) decode(frame []byte, n int) error {
	if n == 0 {
		return os.ErrClosed // end of file: a test has closed the other end
	}
	skip := d.headerLen()
	if n <= skip {
		return errSkip
	}
	d.pkt.Vnet.Decode(frame)
	if d.kind == Packet {
		typ := uint16(frame[packet.VnetLen+12])<<8 | uint16(frame[packet.VnetLen+13])
		if typ != unix.ETH_P_IP && typ != unix.ETH_P_IPV6 {
			return errSkip
		}
		if d.pkt.Vnet.NeedsCsum() {
			d.pkt.Vnet.CsumStart -= ethLen
		}
		if d.pkt.Vnet.HdrLen >= ethLen {
			d.pkt.Vnet.HdrLen -= ethLen
		}
	}
	if n-skip > packet.MaxSize {
		return errSkip
	}
	d.pkt.IP = frame[skip:n]
	return nil
}

// headerLen returns the length of a frame's headers in front of the IP packet.
func (d *device) headerLen() int {
	if d.kind == Packet {
		return packet.VnetLen + ethLen
	}
	return packet.VnetLen
}

// header writes the frame header of a packet to b, and returns its length.
func (d *device) header(b []byte, hdr packet.VnetHeader, v6 bool) int {
	if d.kind != Packet {
		hdr.Encode(b)
		return packet.VnetLen
	}
	if hdr.NeedsCsum() {
		hdr.CsumStart += ethLen
	}
	if hdr.HdrLen != 0 {
		hdr.HdrLen += ethLen
	}
	hdr.Encode(b)
	e := b[packet.VnetLen:]
	copy(e, d.to[:])
	copy(e[6:], d.from[:])
	typ := uint16(unix.ETH_P_IP)
	if v6 {
		typ = unix.ETH_P_IPV6
	}
	e[12], e[13] = byte(typ>>8), byte(typ)
	return packet.VnetLen + ethLen
}

// write writes a packet together with the frame header, for which its buffer has room.
func (d *device) write(p *packet.Packet) error {
	n := d.headerLen()
	frame := p.Frame(n)[:n+len(p.IP)]

	d.header(frame, p.Vnet, p.IP[0]>>4 == 6)
	w := d.writers.Get().(*deviceWrite)
	defer d.writers.Put(w)
	w.iov[0] = iovec(frame)
	return w.run(d, 1)
}

// writeParts writes a packet in several parts. The first one has the IP and transport headers.
func (d *device) writeParts(hdr packet.VnetHeader, parts [][]byte) error {
	if len(parts) > maxParts-1 {
		return unix.EMSGSIZE
	}
	w := d.writers.Get().(*deviceWrite)
	defer d.writers.Put(w)
	n := d.header(w.head[:], hdr, parts[0][0]>>4 == 6)
	w.iov[0] = iovec(w.head[:n])
	for i, b := range parts {
		w.iov[i+1] = iovec(b)
	}
	return w.run(d, len(parts)+1)
}

func iovec(b []byte) unix.Iovec {
	v := unix.Iovec{Base: unsafe.SliceData(b)}
	v.SetLen(len(b))
	return v
}

// deviceWrite is the state of one write. Its functions are created once.
type deviceWrite struct {
	head    [packet.VnetLen + ethLen]byte
	iov     [maxParts]unix.Iovec
	n       int
	err     syscall.Errno
	attempt func(fd uintptr)
	retry   func(fd uintptr) bool
}

func newDeviceWrite() *deviceWrite {
	w := &deviceWrite{}
	w.attempt = func(fd uintptr) { w.writev(fd) }
	w.retry = func(fd uintptr) bool {
		w.writev(fd)
		return w.err != unix.EAGAIN
	}
	return w
}

func (w *deviceWrite) writev(fd uintptr) {
	for {
		_, _, w.err = syscall.RawSyscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&w.iov[0])), uintptr(w.n))
		if w.err != unix.EINTR {
			return
		}
	}
}

// run writes without a lock, so several goroutines may be in the kernel at once. It only waits if the device is full,
// which only happens to sockets. It does not wait for a SocketPair: that stays full while its task is stopped, and
// the writer has packets for other tasks, too.
func (w *deviceWrite) run(d *device, n int) error {
	w.n = n
	err := d.raw.Control(w.attempt)
	if err == nil && w.err == unix.EAGAIN && d.kind != SocketPair {
		err = d.raw.Write(w.retry)
	}
	clear(w.iov[:n])
	if err != nil {
		return err
	}
	if w.err != 0 {
		return w.err
	}
	return nil
}
