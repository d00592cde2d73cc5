package sandbox

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// Policy routing: device i has table tableBase+i, for packets from its own addresses, at priority rulePriority.
const (
	tableBase    = 100
	rulePriority = 1000
	metricBase   = 2000 // above those of the engines' default routes
)

// device is an interface that was set up. The descriptor is a plain number because it must stay open during exec.
type device struct {
	DeviceSpec
	kind Kind
	fd   int
	mac  net.HardwareAddr
}

// setup sets up the namespace's network.
type setup struct {
	devices     []device
	dns         dnsSockets
	warnings    []string
	packets     *packetNamespace
	noRules     bool
	changes     bool // Spec.Changes
	resolvConf  int  // its descriptor, or 0
	servers     []netip.AddrPort
	taskSockets tasksocket.Support
}

func (s *setup) run(spec Spec) error {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return fmt.Errorf("find loopback: %w", err)
	}
	if err := netlink.LinkSetUp(lo); err != nil {
		return fmt.Errorf("set loopback up: %w", err)
	}
	defer s.closePackets()
	kind := spec.Kind
	s.changes = spec.Changes
	for i, d := range spec.Devices {
		for n := 0; spec.Joins && exists(d.Name); n++ {
			d.Name = fmt.Sprintf("eth%d", n)
		}
		dev, err := s.open(d, &kind)
		if err != nil {
			return fmt.Errorf("device %s: %w", d.Name, err)
		}
		s.devices = append(s.devices, dev)
		if err := s.configure(dev, tableBase+i); err != nil {
			return fmt.Errorf("device %s: %w", d.Name, err)
		}
		if s.changes {
			s.closePackets() // a veth pair ends with its namespace, so each has its own
		}
	}
	s.allowTaskSockets(spec)
	addr := DNSAddr
	if spec.BesideEngine {
		addr = SecondDNSAddr
	}
	s.dns, err = s.openDNS(netip.MustParseAddr(addr))
	if err == nil && spec.ResolvConf != "" {
		if s.resolvConf, s.servers, err = takeResolvConf(spec.ResolvConf); err != nil {
			return fmt.Errorf("change the container's resolv.conf: %w", err)
		}
	}
	return err
}

func exists(device string) bool {
	_, err := netlink.LinkByName(device)
	return err == nil
}

// open creates the device. If the spec has no kind, the first device decides it for all.
func (s *setup) open(d DeviceSpec, kind *Kind) (device, error) {
	if *kind != KindPacket {
		fd, err := openTUN(d.Name)
		if err == nil {
			*kind = KindTUN
			return device{DeviceSpec: d, kind: KindTUN, fd: fd}, nil
		}
		if *kind == KindTUN {
			return device{}, err
		}
		s.warn("no TUN here (%v): veth pairs instead", err)
		*kind = KindPacket
	}
	if s.packets == nil {
		ns, err := newPrivateNamespace()
		if err != nil {
			return device{}, err
		}
		s.packets = &packetNamespace{privateNamespace: ns}
	}
	fd, mac, err := s.packets.open(d)
	if err != nil {
		return device{}, err
	}
	if err := offloadsOff(d.Name, s.packets.offloads); err != nil {
		s.warn("packets of SCTP, of tunnels, and on Linux before 6.2 of UDP segmentation, may be lost: %v", err)
	}
	return device{DeviceSpec: d, kind: KindPacket, fd: fd, mac: mac}, nil
}

func (s *setup) closePackets() {
	if s.packets != nil {
		s.packets.close()
		s.packets = nil
	}
}

// configure sets the MTU, addresses and routes of a device in the task's namespace.
func (s *setup) configure(d device, table int) error {
	link, err := netlink.LinkByName(d.Name)
	if err != nil {
		return fmt.Errorf("find it: %w", err)
	}
	disableAddrGen(link)
	if err := netlink.LinkSetMTU(link, d.MTU); err != nil {
		return fmt.Errorf("set MTU %d: %w", d.MTU, err)
	}
	if _, isTUN := link.(*netlink.Tuntap); isTUN {
		_ = netlink.LinkSetTxQLen(link, tunQueue) // the kernel's own length only loses more of a burst
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("set up: %w", err)
	}
	for _, a := range d.Addrs {
		addr := &netlink.Addr{IPNet: ipNet(a)}
		if a.Addr().Is6() {
			addr.Flags = unix.IFA_F_NODAD
		}
		if err := netlink.AddrAdd(link, addr); err != nil {
			return fmt.Errorf("add address %s: %w", a, err)
		}
	}
	index, metric := link.Attrs().Index, 0
	if s.changes { // other sandboxes may add devices to this namespace, too
		table, metric = unix.RT_TABLE_LOCAL+index, index // above the kernel's own tables
	}
	for _, g := range d.Gateways {
		if d.Default {
			route := routeVia(g, index, defaultPrefix(g))
			route.Priority = metricBase * metric
			err := netlink.RouteAdd(route)
			if err != nil && !errors.Is(err, unix.EEXIST) { // a network of the engine leads outside
				return fmt.Errorf("add default route via %s: %w", g, err)
			}
		}
		for _, p := range d.Subnets {
			if p.Addr().Is4() != g.Is4() {
				continue
			}
			if err := netlink.RouteAdd(routeVia(g, index, ipNet(p.Masked()))); err != nil {
				return fmt.Errorf("add route to %s via %s: %w", p, g, err)
			}
		}
	}
	return s.policy(d, index, table)
}

// policy adds policy routing, so that packets from one of the device's addresses leave through that device, whatever
// the default route is. Replies to clients of published ports must take the same path as the requests.
func (s *setup) policy(d device, index, table int) error {
	if s.noRules {
		return nil
	}
	for _, a := range d.Addrs {
		rule := netlink.NewRule()
		rule.Family = family(a.Addr())
		rule.Src = ipNet(netip.PrefixFrom(a.Addr(), a.Addr().BitLen()))
		rule.Table, rule.Priority = table, rulePriority+table
		if err := netlink.RuleAdd(rule); err != nil {
			if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EAFNOSUPPORT) {
				s.noRules = true
				s.warn("this kernel has no policy routing: answers leave by the default route")
				return nil
			}
			return fmt.Errorf("add rule for %s: %w", a.Addr(), err)
		}
		route := &netlink.Route{
			LinkIndex: index,
			Table:     table,
			Dst:       ipNet(a.Masked()),
			Src:       a.Addr().AsSlice(),
			Scope:     netlink.SCOPE_LINK,
		}
		if err := netlink.RouteReplace(route); err != nil {
			return fmt.Errorf("add route to %s in table %d: %w", a.Masked(), table, err)
		}
	}
	for _, g := range d.Gateways {
		route := routeVia(g, index, defaultPrefix(g))
		route.Table = table
		if err := netlink.RouteReplace(route); err != nil {
			return fmt.Errorf("add default route via %s in table %d: %w", g, table, err)
		}
	}
	return nil
}

// routeVia is a route through a gateway, and the device with this index.
func routeVia(gateway netip.Addr, index int, to *net.IPNet) *netlink.Route {
	return &netlink.Route{LinkIndex: index, Dst: to, Gw: gateway.AsSlice(), Flags: int(netlink.FLAG_ONLINK)}
}

func (s *setup) warn(format string, args ...any) {
	if len(s.warnings) < maxWarnings {
		s.warnings = append(s.warnings, fmt.Sprintf(format, args...))
	}
}

// files lists the descriptors in the order of the handover.
func (s *setup) files() []int {
	out := []int{s.dns.udp, s.dns.tcp}
	for _, d := range s.devices {
		out = append(out, d.fd)
	}
	return out
}

func (s *setup) reply() reply {
	r := reply{Version: protocolVersion, Warnings: s.warnings, Servers: s.servers, TaskSockets: s.taskSockets}
	if open := (unix.Rlimit{}); unix.Getrlimit(unix.RLIMIT_NOFILE, &open) == nil {
		r.MaxFiles = int64(open.Max)
	}
	for _, d := range s.devices {
		dr := deviceReply{DeviceSpec: d.DeviceSpec, Kind: d.kind}
		if d.mac != nil {
			dr.MAC = d.mac.String()
		}
		r.Devices = append(r.Devices, dr)
	}
	return r
}

// disableAddrGen turns off link-local IPv6 addresses. Without IPv6 that fails, and is not necessary.
func disableAddrGen(link netlink.Link) {
	_ = netlink.LinkSetIP6AddrGenMode(link, int(nl6GenNone))
}

const nl6GenNone = 1 // IN6_ADDR_GEN_MODE_NONE, linux/if_link.h

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func defaultPrefix(a netip.Addr) *net.IPNet {
	zero := netip.IPv4Unspecified()
	if a.Is6() {
		zero = netip.IPv6Unspecified()
	}
	return ipNet(netip.PrefixFrom(zero, 0))
}

func family(a netip.Addr) int {
	if a.Is6() {
		return netlink.FAMILY_V6
	}
	return netlink.FAMILY_V4
}
