package validate

import (
	"net/netip"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/apierr"
)

const (
	// maxSubnetBits leaves room for a gateway, a virtual IP and tasks.
	maxSubnetBits = 29
	minSubnetBits = 8
	maxSubnets    = 16
	maxReserved   = 1024
)

// ipamOptions converts and validates subnets. For an address family without one, the leader's allocator chooses it.
func ipamOptions(in *network.IPAM, ipv6 bool) (*swarm.IPAMOptions, error) {
	var out *swarm.IPAMOptions
	if in != nil {
		if in.Driver != "" && in.Driver != IPAMDriver {
			return nil, apierr.Invalid("invalid IPAM specified: the driver %q is unknown, use %q", in.Driver,
				IPAMDriver)
		}
		if len(in.Config) > 0 || len(in.Options) > 0 {
			out = &swarm.IPAMOptions{Driver: swarm.Driver{Name: IPAMDriver, Options: in.Options}}
		}
		if len(in.Config) > maxSubnets {
			return nil, apierr.Invalid("ipam configuration: %d subnets: a network may have %d", len(in.Config),
				maxSubnets)
		}
		for _, c := range in.Config {
			cfg, is6, err := IPAMConfig(c)
			if err != nil {
				return nil, err
			}
			if is6 && !ipv6 {
				return nil, apierr.Invalid("the IPv6 subnet %s needs --ipv6", cfg.Subnet)
			}
			for i, other := range SubnetsOf(out) {
				if SubnetsOf(&swarm.IPAMOptions{Configs: []swarm.IPAMConfig{cfg}})[0].Overlaps(other) {
					return nil, apierr.Invalid("ipam configuration: subnets %s and %s overlap",
						out.Configs[i].Subnet, cfg.Subnet)
				}
			}
			out.Configs = append(out.Configs, cfg)
		}
	}
	return out, nil
}

// AuxAddresses returns the reserved addresses, which no task gets, by the user's names for them.
func AuxAddresses(in *network.IPAM) (map[string]netip.Addr, error) {
	if in == nil {
		return nil, nil
	}
	var out map[string]netip.Addr
	for _, c := range in.Config {
		subnet, _ := netip.ParsePrefix(c.Subnet)
		for name, text := range c.AuxAddress {
			a, err := netip.ParseAddr(text)
			if err != nil || !subnet.Contains(a) {
				return nil, apierr.Invalid("ipam configuration: subnet %s does not contain the auxiliary address %s=%s",
					c.Subnet, name, text)
			}
			if text == c.Gateway {
				return nil, apierr.Invalid("ipam configuration: the auxiliary address %s=%s is the gateway", name, text)
			}
			if out == nil {
				out = map[string]netip.Addr{}
			}
			out[name] = a
		}
	}
	if len(out) > maxReserved {
		return nil, apierr.Invalid("ipam configuration: %d auxiliary addresses: a network may have %d; use --ip-range "+
			"to keep more free", len(out), maxReserved)
	}
	return out, nil
}

// IPAMConfig converts and checks one subnet, and reports whether it is IPv6.
func IPAMConfig(c network.IPAMConfig) (cfg swarm.IPAMConfig, is6 bool, err error) {
	subnet, err := netip.ParsePrefix(c.Subnet)
	if err != nil {
		return cfg, false, apierr.Invalid("ipam configuration: invalid subnet %s", c.Subnet)
	}
	is6 = subnet.Addr().Is6()
	subnet = subnet.Masked()
	addr := subnet.Addr()
	switch {
	case !is6 && subnet.Bits() > maxSubnetBits:
		return cfg, is6, apierr.Invalid("ipam configuration: subnet %s is too small: use /%d or larger", subnet,
			maxSubnetBits)
	case subnet.Bits() < minSubnetBits, addr.Is4In6(), addr.IsLoopback(), addr.IsMulticast(), addr.IsLinkLocalUnicast():
		return cfg, is6, apierr.Invalid("ipam configuration: subnet %s cannot be used for a network", subnet)
	}
	cfg = swarm.IPAMConfig{Subnet: subnet.String(), Range: c.IPRange, Gateway: c.Gateway}
	if c.IPRange != "" {
		r, err := netip.ParsePrefix(c.IPRange)
		if err != nil {
			return cfg, is6, apierr.Invalid("ipam configuration: invalid range %s", c.IPRange)
		}
		if r.Bits() < subnet.Bits() || !subnet.Contains(r.Addr()) {
			return cfg, is6, apierr.Invalid("ipam configuration: subnet %s does not contain range %s", c.Subnet,
				c.IPRange)
		}
	}
	if c.Gateway != "" {
		g, err := netip.ParseAddr(c.Gateway)
		if err != nil {
			return cfg, is6, apierr.Invalid("ipam configuration: invalid gateway %s", c.Gateway)
		}
		if !subnet.Contains(g) || g == subnet.Addr() {
			return cfg, is6, apierr.Invalid("ipam configuration: subnet %s does not contain gateway %s", c.Subnet,
				c.Gateway)
		}
	}
	return cfg, is6, nil
}

// SubnetsOf returns the valid subnets of o, which may be nil.
func SubnetsOf(o *swarm.IPAMOptions) []netip.Prefix {
	var out []netip.Prefix
	if o != nil {
		for _, c := range o.Configs {
			if p, err := netip.ParsePrefix(c.Subnet); err == nil {
				out = append(out, p)
			}
		}
	}
	return out
}
