package sandbox

import (
	"encoding/binary"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// socketBuffer is the size of a packet socket's buffer: some dozen super-packets.
const socketBuffer = 4 << 20

// packetNamespace has the other ends of the tasks' veth pairs, and a packet socket on each. It has no addresses, so its
// own stack answers nothing.
type packetNamespace struct {
	*privateNamespace
	offloads []string // those that the tasks' devices must not have
}

// open creates a veth pair between the caller's namespace and the private one, and the packet socket.
func (p *packetNamespace) open(d DeviceSpec) (fd int, mac net.HardwareAddr, err error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = d.Name, d.MTU
	if err := p.addVeth(attrs); err != nil {
		return -1, nil, err
	}
	link, err := netlink.LinkByName(d.Name)
	if err != nil {
		return -1, nil, fmt.Errorf("find veth: %w", err)
	}
	// Without ARP, the kernel sends every frame to the device's own address, and no ARP requests.
	if err := netlink.LinkSetARPOff(link); err != nil {
		return -1, nil, fmt.Errorf("turn ARP off: %w", err)
	}
	p.do(func() {
		fd, err = openPacketSocket(d.Name)
		if err == nil && p.offloads == nil {
			p.offloads = unreadable(fd)
		}
	})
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
