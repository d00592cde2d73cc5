package sandbox

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// foreignOffloads are offloads of a veth that a virtio header cannot describe, or that the node does not support: SCTP,
// and packets in tunnels. If they are off, the kernel segments such packets itself and completes their checksums.
var foreignOffloads = []string{
	"tx-checksum-sctp", "tx-sctp-segmentation", "tx-gso-list",
	"tx-gre-segmentation", "tx-gre-csum-segmentation", "tx-ipxip4-segmentation", "tx-ipxip6-segmentation",
	"tx-udp_tnl-segmentation", "tx-udp_tnl-csum-segmentation",
}

// unreadable returns the offloads whose frames this kernel cannot deliver to a packet socket. fd is such a socket.
func unreadable(fd int) []string {
	if knowsUDPSegmentation(fd) {
		return foreignOffloads
	}
	return append([]string{"tx-udp-segmentation"}, foreignOffloads...)
}

// offloadsOff turns off features of a device, by ethtool's names.
func offloadsOff(device string, features []string) error {
	family, err := netlink.GenlFamilyGet(unix.ETHTOOL_GENL_NAME)
	if err != nil {
		return fmt.Errorf("find ethtool: %w", err)
	}
	header := nl.NewRtAttr(unix.ETHTOOL_A_FEATURES_HEADER|unix.NLA_F_NESTED, nil)
	header.AddRtAttr(unix.ETHTOOL_A_HEADER_DEV_NAME, nl.ZeroTerminated(device))
	wanted := nl.NewRtAttr(unix.ETHTOOL_A_FEATURES_WANTED|unix.NLA_F_NESTED, nil)
	bits := wanted.AddRtAttr(unix.ETHTOOL_A_BITSET_BITS|unix.NLA_F_NESTED, nil)
	for _, name := range features { // a bit without a value turns the feature off
		bits.AddRtAttr(unix.ETHTOOL_A_BITSET_BITS_BIT|unix.NLA_F_NESTED, nil).
			AddRtAttr(unix.ETHTOOL_A_BITSET_BIT_NAME, nl.ZeroTerminated(name))
	}
	req := nl.NewNetlinkRequest(int(family.ID), unix.NLM_F_ACK)
	req.AddData(&nl.Genlmsg{Command: unix.ETHTOOL_MSG_FEATURES_SET, Version: unix.ETHTOOL_GENL_VERSION})
	req.AddData(header)
	req.AddData(wanted)
	_, err = req.Execute(unix.NETLINK_GENERIC, 0)
	return err
}

// knowsUDPSegmentation reports whether this kernel's virtio headers can describe UDP super-packets. Before Linux 6.2
// they cannot: reading such a frame fails, and it is lost. To find out, it sends one to a device that is not up yet.
func knowsUDPSegmentation(fd int) bool {
	const virtio, ethernet, ip, udp = 10, 14, 20, 8
	frame := []byte{
		virtio: 2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 8, 0,
		0x45, 0, 0, ip + udp + 2, 0, 0, 0, 0, 64, unix.IPPROTO_UDP, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2,
		0, 9, 0, 9, 0, udp + 2, 0, 0, 'a', 'b', // two datagrams of a byte
	}
	frame[0], frame[1] = unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, unix.VIRTIO_NET_HDR_GSO_UDP_L4
	// The lengths of headers and segment, and the start and offset of the checksum.
	for i, v := range []uint16{ethernet + ip + udp, 1, ethernet + ip, 6} {
		binary.NativeEndian.PutUint16(frame[2+2*i:], v)
	}
	_, err := unix.Write(fd, frame)
	return !errors.Is(err, unix.EINVAL)
}
