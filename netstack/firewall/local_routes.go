package firewall

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxNetlinkReply is the most that the kernel sends at once in a dump.
const maxNetlinkReply = 32 << 10

// localRoutes returns the destinations that the kernel delivers to this machine. No interface lists some of them: the
// ranges that a cloud's agent routes here, the rest of a subnet on lo, and the broadcast address of each subnet.
func localRoutes() (routes []netip.Prefix, _ error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open a netlink socket: %w", err)
	}
	defer unix.Close(fd)

	// Without this, a router sends its whole table. Kernels before 4.20 always do.
	_ = unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_GET_STRICT_CHK, 1)

	if err := unix.Sendto(fd, localTableRequest(), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return nil, fmt.Errorf("ask for the routes: %w", err)
	}

	reply := make([]byte, maxNetlinkReply)
	for {
		n, err := unix.Read(fd, reply)
		if err != nil {
			return nil, fmt.Errorf("read the routes: %w", err)
		}
		messages, err := syscall.ParseNetlinkMessage(reply[:n])
		if err != nil {
			return nil, fmt.Errorf("parse the routes: %w", err)
		}

		for _, m := range messages {
			switch m.Header.Type {
			case unix.NLMSG_DONE:
				return routes, nil
			case unix.NLMSG_ERROR:
				return nil, errors.New("the kernel does not list its routes")
			}
			if to := localDestination(m); to.IsValid() {
				routes = append(routes, to)
			}
		}
	}
}

// localTableRequest asks for the local routes of all families.
func localTableRequest() []byte {
	request := struct {
		header unix.NlMsghdr
		route  unix.RtMsg
	}{
		unix.NlMsghdr{
			Len: unix.SizeofNlMsghdr + unix.SizeofRtMsg, Type: unix.RTM_GETROUTE,
			Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP,
		},
		unix.RtMsg{Table: unix.RT_TABLE_LOCAL},
	}

	encoded, _ := binary.Append(nil, binary.NativeEndian, request) // it has a fixed size
	return encoded
}

// localDestination returns the destination of a route that leads to this machine, or the zero Prefix. Other tables do
// not count: a transparent proxy has such a route for all addresses there, which applies only to marked packets.
func localDestination(m syscall.NetlinkMessage) netip.Prefix {
	var route unix.RtMsg
	if _, err := binary.Decode(m.Data, binary.NativeEndian, &route); err != nil {
		return netip.Prefix{}
	}

	isLocal := route.Type == unix.RTN_LOCAL || route.Type == unix.RTN_BROADCAST || route.Type == unix.RTN_ANYCAST
	if route.Table != unix.RT_TABLE_LOCAL || !isLocal {
		return netip.Prefix{}
	}

	attributes, _ := syscall.ParseNetlinkRouteAttr(&m) // without them there is no destination
	for _, a := range attributes {
		if a.Attr.Type == unix.RTA_DST {
			addr, _ := netip.AddrFromSlice(a.Value) // the zero Addr makes the zero Prefix
			return netip.PrefixFrom(addr, int(route.Dst_len))
		}
	}
	return netip.Prefix{}
}
