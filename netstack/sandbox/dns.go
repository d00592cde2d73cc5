package sandbox

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/fdpass"
)

// DNSAddr is the address of a task's DNS server, as in Docker.
const DNSAddr = "127.0.0.11"

// SecondDNSAddr replaces DNSAddr in a namespace where the engine's own DNS server may have taken that address.
const SecondDNSAddr = "127.0.0.12"

// DNSDevice, followed by a number, is the name of the device through which a task reaches its DNS server. Scripts
// that take the first device by name, or leave out those with "lo", pass it over.
const DNSDevice = "lodns"

const (
	dnsPort    = 53
	dnsBacklog = 128
)

// Settings of a device for IPv4, from linux/if_link.h and linux/ip.h.
const (
	inetConf          = 1 // IFLA_INET_CONF
	confAcceptLocal   = 23
	confRouteLocalnet = 26
)

// dnsSockets are the descriptors at which a task's queries arrive.
type dnsSockets struct{ udp, tcp int }

// openDNS opens the sockets at port 53 of a loopback address. They are in a private namespace, so that the task can
// have a name server at 0.0.0.0:53. Where the kernel cannot do that, they are in the task's own.
func (s *setup) openDNS(addr netip.Addr) (dnsSockets, error) {
	sockets, err := openPrivateDNS(addr)
	if err == nil {
		return sockets, nil
	}

	s.warn("a name server in this task must set SO_REUSEPORT: %v", err)
	return listenDNS(addr)
}

// openPrivateDNS opens the sockets in a new namespace, and routes their address there through a veth pair.
func openPrivateDNS(addr netip.Addr) (dnsSockets, error) {
	ns, err := newPrivateNamespace()
	if err != nil {
		return dnsSockets{}, err
	}
	defer ns.close()

	attrs := dnsDeviceAttrs()
	if err := ns.addVeth(attrs); err != nil {
		return dnsSockets{}, err
	}

	var sockets dnsSockets
	ns.do(func() { sockets, err = setUpDNSServer(attrs.Name, addr) })
	if err != nil {
		return dnsSockets{}, err
	}

	if err := routeToDNSServer(attrs.Name, addr); err != nil {
		fdpass.Close(sockets.udp, sockets.tcp)
		return dnsSockets{}, err
	}
	return sockets, nil
}

// dnsDeviceAttrs describes both ends of the pair. Without ARP, a device sends all frames to its own hardware address,
// so the two share one. It is random, because some programs derive their identity from the first one that they find.
func dnsDeviceAttrs() netlink.LinkAttrs {
	attrs := netlink.NewLinkAttrs()
	attrs.MTU = maxMTU
	attrs.NumTxQueues, attrs.NumRxQueues = 1, 1

	attrs.Name = DNSDevice + "0"
	for n := 1; exists(attrs.Name); n++ { // each sandbox that joins a container has its own
		attrs.Name = fmt.Sprint(DNSDevice, n)
	}

	attrs.HardwareAddr = make(net.HardwareAddr, 6)
	attrs.HardwareAddr[0] = 0x02 // unicast, locally administered
	rand.Read(attrs.HardwareAddr[1:])
	return attrs
}

// setUpDNSServer gives the far end of the pair the server's address, and opens the sockets. It must run in the private
// namespace.
func setUpDNSServer(device string, addr netip.Addr) (dnsSockets, error) {
	link, err := setUpDNSDevice(device)
	if err != nil {
		return dnsSockets{}, err
	}

	if err := netlink.AddrAdd(link, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(addr, addr.BitLen()))}); err != nil {
		return dnsSockets{}, fmt.Errorf("add address %s: %w", addr, err)
	}
	// A client may bind any of the task's addresses.
	back := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: defaultPrefix(addr), Scope: netlink.SCOPE_LINK}
	if err := netlink.RouteAdd(back); err != nil {
		return dnsSockets{}, fmt.Errorf("add the route from %s to the task: %w", addr, err)
	}

	return listenDNS(addr)
}

// routeToDNSServer routes the server's address through the task's end of the pair. The route is in the table "local",
// where it is more specific than 127.0.0.0/8, and comes before all rules that the task may add.
func routeToDNSServer(device string, addr netip.Addr) error {
	link, err := setUpDNSDevice(device)
	if err != nil {
		return err
	}

	err = netlink.RouteAdd(&netlink.Route{
		Table:     unix.RT_TABLE_LOCAL,
		Dst:       ipNet(netip.PrefixFrom(addr, addr.BitLen())),
		Src:       net.IPv4(127, 0, 0, 1),
		Scope:     netlink.SCOPE_LINK,
		LinkIndex: link.Attrs().Index,
		Priority:  link.Attrs().Index, // of several sandboxes in a namespace, the oldest gets the queries
	})
	if err != nil {
		return fmt.Errorf("add the route to %s: %w", addr, err)
	}
	return nil
}

// setUpDNSDevice prepares one end of the pair.
func setUpDNSDevice(name string) (netlink.Link, error) {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", name, err)
	}

	disableAddrGen(link)
	if err := carryLoopback(link); err != nil {
		return nil, fmt.Errorf("set %s up: %w", name, err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return nil, fmt.Errorf("set %s up: %w", name, err)
	}
	return link, nil
}

// carryLoopback lets a device carry packets with loopback addresses, and turns off ARP and multicast. The devices of
// the task's networks never get this setting, so no neighbor reaches its loopback. It uses netlink, because /proc/sys
// is read-only in a container.
func carryLoopback(link netlink.Link) error {
	header := nl.NewIfInfomsg(unix.AF_UNSPEC)
	header.Index = int32(link.Attrs().Index)
	header.Change = unix.IFF_NOARP | unix.IFF_MULTICAST
	header.Flags = unix.IFF_NOARP

	families := nl.NewRtAttr(unix.IFLA_AF_SPEC, nil)
	settings := families.AddRtAttr(unix.AF_INET, nil).AddRtAttr(inetConf, nil)
	settings.AddRtAttr(confRouteLocalnet, nl.Uint32Attr(1))
	settings.AddRtAttr(confAcceptLocal, nl.Uint32Attr(1)) // saves a look-up of each packet's source

	request := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
	request.AddData(header)
	request.AddData(families)
	_, err := request.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

// listenDNS opens the UDP and the TCP socket at port 53 of addr, in the namespace of the calling thread.
func listenDNS(addr netip.Addr) (dnsSockets, error) {
	udp, err := openDNSSocket(addr, unix.SOCK_DGRAM)
	if err != nil {
		return dnsSockets{}, fmt.Errorf("open UDP %s:%d: %w", addr, dnsPort, err)
	}

	tcp, err := openDNSSocket(addr, unix.SOCK_STREAM)
	if err != nil {
		unix.Close(udp)
		return dnsSockets{}, fmt.Errorf("open TCP %s:%d: %w", addr, dnsPort, err)
	}
	return dnsSockets{udp: udp, tcp: tcp}, nil
}

func openDNSSocket(addr netip.Addr, kind int) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}

	if err := bindDNSSocket(fd, addr, kind); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

func bindDNSSocket(fd int, addr netip.Addr, kind int) error {
	// In the task's own namespace, other sandboxes and the task's name server share the port.
	for _, opt := range []int{unix.SO_REUSEADDR, unix.SO_REUSEPORT} {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, opt, 1); err != nil {
			return err
		}
	}

	err := unix.Bind(fd, &unix.SockaddrInet4{Port: dnsPort, Addr: addr.As4()})
	if err != nil || kind != unix.SOCK_STREAM {
		return err
	}
	return unix.Listen(fd, dnsBacklog)
}
