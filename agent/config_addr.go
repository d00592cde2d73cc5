package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// meshAddrs determines where the mesh listens, and where others send its packets.
func (s *settings) meshAddrs() error {
	bind, at := s.listen.Addr(), s.advertise.Addr()
	if s.DataPathAddr != "" {
		a, err := addrPort(s.DataPathAddr, s.DataPathPort)
		if errors.Is(err, errAddrMissing) {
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
	s.meshBind, s.meshAt = netip.AddrPortFrom(bind, s.DataPathPort), netip.AddrPortFrom(at, s.DataPathPort)
	return nil
}

// advertiseAt determines the advertised address.
func (s *settings) advertiseAt() error {
	if s.AdvertiseAddr != "" {
		a, err := hostPort(s.AdvertiseAddr, s.listen.Port(), func(name string) (netip.Addr, error) {
			return lookupHost(context.Background(), name, netip.Addr{})
		})
		if err != nil {
			return fmt.Errorf("--advertise-addr %s: %w", s.AdvertiseAddr, err)
		}
		if a.Addr().IsUnspecified() {
			return fmt.Errorf("--advertise-addr %s: advertise address must be a non-zero IP address, one of this "+
				"machine's that other nodes reach", s.AdvertiseAddr)
		}
		s.advertise = a
		return nil
	}
	ip := s.listen.Addr()
	if ip.IsUnspecified() {
		var err error
		if ip, err = ownAddr(); err != nil {
			return err
		}
	}
	s.advertise = netip.AddrPortFrom(ip, s.listen.Port())
	return nil
}

// addrPort parses ip, ip:port or :port; an empty string is every address. The name of a network interface is its
// address.
func addrPort(v string, port uint16) (netip.AddrPort, error) { return hostPort(v, port, parseHost) }

// hostPort is addrPort with another meaning of what stands for the address.
func hostPort(v string, port uint16, parse func(string) (netip.Addr, error)) (netip.AddrPort, error) {
	if v == "" {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), port), nil
	}
	if ip, err := parse(strings.Trim(v, "[]")); err == nil {
		return netip.AddrPortFrom(ip, port), nil
	} else if !strings.Contains(v, ":") {
		return netip.AddrPort{}, err
	}
	host, p, err := net.SplitHostPort(v)
	if err != nil {
		return netip.AddrPort{}, errors.New("not an ip, or ip:port")
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil || n == 0 {
		return netip.AddrPort{}, fmt.Errorf("port %q is not a number from 1 to 65535", p)
	}
	if host == "" {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(n)), nil
	}
	ip, err := parse(host)
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.AddrPortFrom(ip, uint16(n)), nil
}

// lookupTimeout is how long the name of an address may take to be looked up.
const lookupTimeout = 5 * time.Second

// lookupHost is parseHost, but also accepts a host name. Of several addresses it prefers the last one, then IPv4.
func lookupHost(ctx context.Context, v string, last netip.Addr) (netip.Addr, error) {
	ip, err := parseHost(v)
	if err == nil || !hostName.MatchString(v) {
		return ip, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, lookupErr := net.DefaultResolver.LookupNetIP(ctx, "ip", v)
	if lookupErr != nil || len(addrs) == 0 {
		return ip, addrMissingError(fmt.Sprintf("%v, and as a host name it cannot be looked up: %v", err, lookupErr))
	}
	if slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Unmap() == last }) {
		return last, nil
	}
	slices.SortStableFunc(addrs, func(a, b netip.Addr) int { return a.Unmap().BitLen() - b.Unmap().BitLen() })
	return addrs[0].Unmap(), nil
}

// hostName matches host names; the resolver knows the rest of their rules.
var hostName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.-]*$`)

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
