package validate

import (
	"cmp"
	"net/netip"
	"strconv"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// Docker's words for the driver, the scopes and the address manager of networks.
const (
	Overlay    = "overlay"
	ScopeSwarm = "swarm"
	ScopeLocal = "local"
	IPAMDriver = "default"
)

const (
	minMTU = 576
	maxMTU = 65535
)

// CheckNetwork checks a new network of the swarm, as CheckService does services.
func CheckNetwork(name string, o network.CreateOptions) error {
	if _, err := NetworkSpec(network.CreateRequest{Name: name, CreateOptions: o}); err != nil {
		return err
	}
	_, err := AuxAddresses(o.IPAM)
	return err
}

// NetworkSpec converts and validates a request by itself.
func NetworkSpec(req network.CreateRequest) (swarm.NetworkSpec, error) {
	var none swarm.NetworkSpec
	if PredefinedNetwork(req.Name) {
		return none, apierr.Forbidden("%s is a pre-defined network and cannot be created", req.Name)
	}
	if err := validateName(req.Name); err != nil {
		return none, err
	}
	if err := unsupportedNetwork(req); err != nil {
		return none, err
	}
	if _, ok := req.Labels["com.docker.swarm.internal"]; ok {
		return none, apierr.Forbidden("label com.docker.swarm.internal is for predefined internal networks and " +
			"cannot be applied by users")
	}
	if req.Ingress && req.Attachable {
		return none, apierr.Invalid("ingress network cannot be attachable")
	}
	if v, ok := req.Options[state.OptionMTU]; ok {
		if mtu, err := strconv.Atoi(v); err != nil || mtu < minMTU || mtu > maxMTU {
			return none, apierr.Invalid("invalid %s %q: must be between %d and %d", state.OptionMTU, v, minMTU, maxMTU)
		}
	}
	spec := swarm.NetworkSpec{
		Name: req.Name, Labels: Labels(req.Labels),
		DriverConfiguration: &swarm.Driver{Name: Overlay, Options: req.Options},
		IPv6Enabled:         req.EnableIPv6 != nil && *req.EnableIPv6,
		Internal:            req.Internal, Attachable: req.Attachable, Ingress: req.Ingress,
		Scope: ScopeSwarm,
	}
	var err error
	spec.IPAMOptions, err = ipamOptions(req.IPAM, spec.IPv6Enabled)
	return spec, err
}

func unsupportedNetwork(req network.CreateRequest) error {
	switch {
	case req.Scope != "" && req.Scope != ScopeSwarm:
		return apierr.Forbidden("cannot downgrade network scope for %s networks",
			cmp.Or(req.Driver, Overlay)) // libnetwork's text
	case req.Driver != Overlay && req.Driver != "":
		return apierr.NotSupported("a swarm network with driver %q is not supported in swarm mode: use overlay",
			req.Driver)
	case req.ConfigOnly, req.ConfigFrom != nil && req.ConfigFrom.Network != "":
		return apierr.NotSupported("a swarm network by configuration (--config-only, --config-from) is not supported " +
			"yet")
	case req.EnableIPv4 != nil && !*req.EnableIPv4:
		return apierr.NotSupported("IPv4 cannot be disabled in a Swarm scoped network")
	}
	return nil
}

// PredefinedNetwork reports whether every engine has its own network of this name.
func PredefinedNetwork(name string) bool {
	switch name {
	case network.NetworkBridge, network.NetworkHost, network.NetworkNone, network.NetworkDefault:
		return true
	}
	return false
}

// validateOwnNetwork checks services in a network that each node has for itself. It does not reach other nodes, and
// lacks the features of the swarm's networks.
func validateOwnNetwork(s *swarm.ServiceSpec) error {
	own := state.OwnNetworkOf(&s.TaskTemplate)
	if own == "" {
		return nil
	}
	for _, a := range s.TaskTemplate.Networks {
		switch {
		case a.Target != own || len(s.TaskTemplate.Networks) > 1:
			return apierr.Invalid("the network %q of each node cannot be combined with another network: attach the "+
				"service either to it or to networks of the swarm", own)
		case len(a.Aliases) > 0:
			return apierr.Invalid("the network %q of each node has no names: leave out the alias", own)
		}
	}
	if s.EndpointSpec == nil {
		return nil
	}
	for _, p := range s.EndpointSpec.Ports {
		switch {
		case own == network.NetworkNone:
			return apierr.Invalid("port %d cannot be published: with network %q a task has no network", p.TargetPort,
				own)
		case state.Ingress(p):
			return apierr.Invalid("port %d cannot be published on all nodes: tasks in the network %q are reached at "+
				"their own node only; publish it with mode=host", p.TargetPort, own)
		case own == network.NetworkHost && p.PublishedPort != p.TargetPort:
			return apierr.Invalid("port %d cannot be published as %d: with network %q a task has its node's own "+
				"ports; make the program listen on %d, or leave out published", p.TargetPort, p.PublishedPort, own,
				p.PublishedPort)
		case own == network.NetworkHost && len(state.PublishedAt(s.Labels, p)) > 0:
			return apierr.Invalid("port %d cannot be bound to %s: with network %q the program itself chooses the "+
				"addresses where it listens", p.PublishedPort, s.Labels[state.LabelPublish+state.PortName(p)], own)
		}
	}
	return nil
}

// validateFixedAddresses refuses fixed addresses for a service without virtual IPs.
func validateFixedAddresses(s *swarm.ServiceSpec) error {
	addrs := state.FixedAddresses(s)
	if len(addrs) == 0 || s.EndpointSpec == nil || Lowercase(s.EndpointSpec.Mode) != swarm.ResolutionModeDNSRR {
		return nil
	}
	return apierr.Invalid("fixed address %s would be the service's virtual IP, and endpoint mode dnsrr gives it none: "+
		"leave out one of the two", addrs[0])
}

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
