package sandbox

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"runtime"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// socketBuffer is the size of a packet socket's buffer: some dozen super-packets.
const socketBuffer = 4 << 20

// packetNamespace is a private network namespace with the other ends of the veth pairs, and a packet socket on each. It
// has no addresses, so its own stack answers nothing. The sockets keep it alive.
type packetNamespace struct {
	fd       int
	work     chan func()
	offloads []string // those that the tasks' devices must not have
}

// newPacketNamespace starts a thread in a new namespace. It needs CAP_SYS_ADMIN.
func newPacketNamespace() (*packetNamespace, error) {
	p := &packetNamespace{work: make(chan func())}
	ready := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		err := p.enter()
		ready <- err
		if err != nil {
			return
		}
		for f := range p.work {
			f()
		}
	}()
	if err := <-ready; err != nil {
		return nil, err
	}
	return p, nil
}

func (p *packetNamespace) enter() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("create a private network namespace: %w", err)
	}
	fd, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the private network namespace: %w", err)
	}
	p.fd = fd
	return nil
}

func (p *packetNamespace) close() {
	close(p.work)
	unix.Close(p.fd)
}

// open creates a veth pair between the caller's namespace and the private one, and the packet socket.
func (p *packetNamespace) open(d DeviceSpec) (fd int, mac net.HardwareAddr, err error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = d.Name, d.MTU
	veth := &netlink.Veth{LinkAttrs: attrs, PeerName: d.Name, PeerMTU: uint32(d.MTU), PeerNamespace: netlink.NsFd(p.fd)}
	if err := netlink.LinkAdd(veth); errors.Is(err, unix.EOPNOTSUPP) {
		return -1, nil, errors.New("the kernel has no veth devices: root can load them with `modprobe veth`")
	} else if err != nil {
		return -1, nil, fmt.Errorf("create veth pair: %w", err)
	}
	link, err := netlink.LinkByName(d.Name)
	if err != nil {
		return -1, nil, fmt.Errorf("find veth: %w", err)
	}
	// Without ARP, the kernel sends every frame to the device's own address, and no ARP requests.
	if err := netlink.LinkSetARPOff(link); err != nil {
		return -1, nil, fmt.Errorf("turn ARP off: %w", err)
	}
	done := make(chan struct{})
	p.work <- func() {
		defer close(done)
		fd, err = openPacketSocket(d.Name)
		if err == nil && p.offloads == nil {
			p.offloads = unreadable(fd)
		}
	}
	<-done
	return fd, link.Attrs().HardwareAddr, err
}

// openPacketSocket opens the packet socket on the far end of a veth pair. It must run on the private namespace's
// thread.
func openPacketSocket(name string) (int, error) {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return -1, fmt.Errorf("find the far end: %w", err)
	}
	disableAddrGen(link)
	if err := netlink.LinkSetARPOff(link); err != nil {
		return -1, fmt.Errorf("turn ARP off at the far end: %w", err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return -1, fmt.Errorf("set the far end up: %w", err)
	}
	// The protocol is 0 until the socket is bound, so that it gets no packets of other devices.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open packet socket: %w", err)
	}
	if err := bindPacketSocket(fd, link.Attrs().Index); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

func bindPacketSocket(fd, index int) error {
	if err := unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1); err != nil {
		return fmt.Errorf("turn virtio headers on: %w", err)
	}
	// This saves work on kernels that support it (4.20). A socket never gets its own packets anyway.
	_ = unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1)
	for _, opt := range [][2]int{{unix.SO_RCVBUFFORCE, unix.SO_RCVBUF}, {unix.SO_SNDBUFFORCE, unix.SO_SNDBUF}} {
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, opt[0], socketBuffer) != nil {
			_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, opt[1], socketBuffer)
		}
	}
	all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	if err := unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: index}); err != nil {
		return fmt.Errorf("bind packet socket: %w", err)
	}
	return nil
}
