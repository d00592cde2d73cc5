package config

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/secrets"
)

// MeshAddrs determines where the mesh listens, and where others send its packets.
func (s *Settings) MeshAddrs() error {
	bind, at := s.Listen.Addr(), s.Advertise.Addr()
	if s.DataPathAddr != "" {
		a, err := addrPort(s.DataPathAddr, s.DataPathPort)
		if errors.Is(err, hostnet.ErrAddrMissing) {
			return fmt.Errorf("--data-path-addr %s: %w", s.DataPathAddr, err)
		}
		if err != nil || a.Port() != s.DataPathPort || a.Addr().IsUnspecified() {
			return fmt.Errorf("--data-path-addr %s: data path address must be a non-zero IP address or network "+
				"interface", s.DataPathAddr)
		}
		at = a.Addr()
		if !bind.IsUnspecified() {
			bind = at
		}
	}
	s.MeshBind = netip.AddrPortFrom(bind, s.DataPathPort)
	s.MeshAt = netip.AddrPortFrom(at, s.DataPathPort)
	return nil
}

// advertiseAt determines the advertised address.
func (s *Settings) advertiseAt() error {
	if s.AdvertiseAddr != "" {
		a, err := hostPort(s.AdvertiseAddr, s.Listen.Port(), func(name string) (netip.Addr, error) {
			return lookupHost(context.Background(), name, netip.Addr{})
		})
		if err != nil {
			return fmt.Errorf("--advertise-addr %s: %w", s.AdvertiseAddr, err)
		}
		if a.Addr().IsUnspecified() {
			return fmt.Errorf("--advertise-addr %s: advertise address must be a non-zero IP address, one of this "+
				"machine's that other nodes reach", s.AdvertiseAddr)
		}
		s.Advertise = a
		return nil
	}
	ip := s.Listen.Addr()
	if ip.IsUnspecified() {
		var err error
		if ip, err = hostnet.OwnAddr(); err != nil {
			return err
		}
	}
	s.Advertise = netip.AddrPortFrom(ip, s.Listen.Port())
	return nil
}

// addrPort parses ip, ip:port or :port; an empty string is every address. The name of a network interface is its
// address.
func addrPort(v string, port uint16) (netip.AddrPort, error) { return hostPort(v, port, hostnet.Parse) }

// hostPort is like addrPort, but uses parse to turn the host part into an address.
func hostPort(v string, port uint16, parse func(string) (netip.Addr, error)) (netip.AddrPort, error) {
	if v == "" {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), port), nil
	}
	if ip, err := parse(strings.Trim(v, "[]")); err == nil {
		return netip.AddrPortFrom(ip, port), nil
	} else if !strings.Contains(v, ":") {
		return netip.AddrPort{}, err
	}
	name, p, err := net.SplitHostPort(v)
	if err != nil {
		return netip.AddrPort{}, errors.New("not an ip, or ip:port")
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil || n == 0 {
		return netip.AddrPort{}, fmt.Errorf("port %q is not a number from 1 to 65535", p)
	}
	if name == "" {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(n)), nil
	}
	ip, err := parse(name)
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.AddrPortFrom(ip, uint16(n)), nil
}

// lookupTimeout is how long the name of an address may take to be looked up.
const lookupTimeout = 5 * time.Second

// lookupHost is like hostnet.Parse, but also accepts a host name. If the name has several addresses, it prefers last,
// the address that was used before, and then IPv4.
func lookupHost(ctx context.Context, v string, last netip.Addr) (netip.Addr, error) {
	ip, err := hostnet.Parse(v)
	if err == nil || !hostName.MatchString(v) {
		return ip, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, lookupErr := net.DefaultResolver.LookupNetIP(ctx, "ip", v)
	if lookupErr != nil || len(addrs) == 0 {
		return ip, hostnet.AddrMissingError(
			fmt.Sprintf("%v, and as a host name it cannot be looked up: %v", err, lookupErr))
	}
	if slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Unmap() == last }) {
		return last, nil
	}
	slices.SortStableFunc(addrs, func(a, b netip.Addr) int { return a.Unmap().BitLen() - b.Unmap().BitLen() })
	return addrs[0].Unmap(), nil
}

// hostName matches host names; the resolver knows the rest of their rules.
var hostName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9.-]*$`)

func parsePools(pools []string, subnetSize int) ([]netip.Prefix, error) {
	out := make([]netip.Prefix, 0, len(pools))
	for _, p := range pools {
		prefix, err := netip.ParsePrefix(p)
		if err != nil || !prefix.Addr().Is4() || prefix.Bits() > subnetSize {
			return nil, fmt.Errorf("--default-addr-pool %s: not an IPv4 CIDR of at most /%d", p, subnetSize)
		}
		prefix = prefix.Masked()
		for _, q := range out {
			if q.Overlaps(prefix) {
				return nil, fmt.Errorf("--default-addr-pool %s: overlaps %s", p, q)
			}
		}
		out = append(out, prefix)
	}
	return out, nil
}

// Advertised returns the control port as others see it at present.
func (s *Settings) Advertised() netip.AddrPort {
	if s.moved != nil && s.moved.Load() != nil {
		return *s.moved.Load()
	}
	return s.Advertise
}

// AddrNow returns the address that the node should advertise now; old is the current one. It resolves a host name or an
// interface in --advertise-addr again. Without that flag, the address that the node chose at its start stays for as
// long as the machine has it.
func (s *Settings) AddrNow(ctx context.Context, old netip.AddrPort) (netip.AddrPort, error) {
	if s.AdvertiseAddr != "" {
		return hostPort(s.AdvertiseAddr, s.Listen.Port(), func(name string) (netip.Addr, error) {
			return lookupHost(ctx, name, old.Addr())
		})
	}
	if !s.Listen.Addr().IsUnspecified() {
		return old, nil
	}
	if hostnet.CheckAddr(s.Advertise.Addr()) == nil { // also after a time without it
		return s.Advertise, nil
	}
	ip, err := hostnet.OwnAddr()
	return netip.AddrPortFrom(ip, old.Port()), err
}

// CheckPorts returns an error that lists all ports the node could not open. Call it before the node joins, because a
// node that joined and then failed would stay in the list of nodes. A joining node skips the ports that depend on the
// swarm's answer.
func (s *Settings) CheckPorts() error {
	var errs []error
	if s.Join == "" {
		ln, err := rpc.Listen(s.Listen.String())
		if err == nil {
			err = ln.Close()
		}
		errs = append(errs, err)
	}
	if s.Join == "" || !s.AnyPort {
		errs = append(errs, s.CheckMeshPort())
	}
	return errors.Join(errs...)
}

// CheckMeshPort returns an error if the node could not open the port of the mesh.
func (s *Settings) CheckMeshPort() error {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(s.MeshBind))
	if err != nil {
		return MeshPortError(fmt.Errorf("open the port of WireGuard: %w", err))
	}
	return conn.Close()
}

// CheckAddrs returns ErrAddrMissing if a member has to wait for an address: one that it listens at, or any address at
// all by which other nodes reach it.
func (s *Settings) CheckAddrs(identity *secrets.Identity) error {
	for _, at := range []struct {
		flag string
		addr netip.Addr
	}{{"--listen-addr", s.Listen.Addr()}, {"--data-path-addr", s.MeshBind.Addr()}} {
		if err := hostnet.CheckAddr(at.addr); err != nil {
			return fmt.Errorf("%w; %s names it, now or at an earlier start", err, at.flag)
		}
	}
	if s.AdvertiseAddr != "" || !s.Listen.Addr().IsUnspecified() || !s.Advertise.Addr().IsLoopback() {
		return nil
	}
	for id, n := range datadir.LastAssignments(s.DataDir, identity).Nodes {
		if id != identity.NodeID() && n.Mesh.Endpoint.IsValid() && !n.Mesh.Endpoint.Addr().IsLoopback() {
			return hostnet.AddrMissingError("this machine has no address by which other nodes reach it")
		}
	}
	return nil
}

// MeshPortError adds advice to the error of opening the mesh's port.
func MeshPortError(err error) error {
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w: another node or program holds it; choose another with --data-path-port", err)
	}
	return err
}

// MoveTo changes the advertised address, also in all copies of s.
func (s *Settings) MoveTo(a netip.AddrPort) { s.moved.Store(&a) }
