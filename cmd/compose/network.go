package compose

import (
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
)

const (
	defaultNetwork = "default"
	overlay        = "overlay" // the only driver whose networks services can use
)

// networksOf are the keys of a service's networks.
func networksOf(s *types.ServiceConfig) []string {
	if nodeNetwork(s) != "" {
		return nil
	}
	if len(s.Networks) == 0 {
		return []string{defaultNetwork}
	}
	return slices.Sorted(maps.Keys(s.Networks))
}

// nodeNetwork is the node's own network that a service uses because of network_mode, instead of the swarm's networks;
// "" if there is none.
func nodeNetwork(s *types.ServiceConfig) string {
	switch s.NetworkMode {
	case network.NetworkHost, network.NetworkBridge, network.NetworkNone:
		return s.NetworkMode
	}
	return ""
}

// refusedNetworkMode says why a network_mode is refused, "" if it is not. A service that should only reach the network
// through another one (a VPN) must not get its own access.
func refusedNetworkMode(mode string) string {
	kind, other, shared := strings.Cut(mode, ":")
	switch {
	case mode == "", mode == network.NetworkDefault, mode == network.NetworkHost, mode == network.NetworkBridge,
		mode == network.NetworkNone:
		return ""
	case shared && (kind == "service" || kind == "container"):
		return fmt.Sprintf("%s is not possible in a swarm, where each task has its own network: the service would "+
			"bypass %s. Run both programs in one container, or leave out network_mode if the service may have its "+
			"own access to the outside", mode, other)
	}
	return fmt.Sprintf("%s is not supported in a swarm: write host, bridge or none, or name the network "+
		"under networks", mode)
}

// networks adds the networks that services use. As with Docker, the others are not created.
func (l *load) networks() {
	used := map[string]bool{}
	for name, s := range l.project.Services {
		for _, key := range networksOf(&s) {
			if _, there := l.project.Networks[key]; !there && key != defaultNetwork {
				l.errorAbout([]string{"services", name, "networks"},
					"network %s is not defined: add it to the top-level networks", key)
				continue
			}
			used[key] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(used)) {
		n := l.project.Networks[key]
		out := Network{Key: key, Name: l.networkName(key), External: bool(n.External)}
		if !out.External {
			out.Options = network.CreateOptions{
				Labels:     l.stack.labels(n.Labels),
				Driver:     n.Driver,
				Options:    n.DriverOpts,
				Internal:   n.Internal,
				Attachable: n.Attachable,
				EnableIPv4: n.EnableIPv4,
				EnableIPv6: n.EnableIPv6,
				IPAM:       ipam(n.Ipam),
			}
			switch out.Options.Driver {
			case "":
				out.Options.Driver = overlay
			case overlay:
			case network.NetworkBridge: // Compose's default, written out
				out.Options.Driver = overlay
				l.noteNoEffect([]string{"networks", key, "driver"},
					"driver: bridge has no effect in a swarm: the network is an overlay, which connects all nodes")
			default:
				l.errorAbout([]string{"networks", key, "driver"}, "a service cannot use a network with driver %s: "+
					"leave out driver, or name an existing overlay network with external: true", n.Driver)
			}
		}
		l.stack.Networks = append(l.stack.Networks, out)
	}
}

func (l *load) networkName(key string) string {
	switch n := l.project.Networks[key]; {
	case n.Name != "":
		return n.Name
	case bool(n.External):
		return key
	}
	return strings.ReplaceAll(l.stack.scope(key), ".", "-") // names of a swarm's networks have no dots
}

func ipam(in types.IPAMConfig) *network.IPAM {
	if in.Driver == "" && len(in.Config) == 0 && len(in.Options) == 0 {
		return nil
	}
	out := &network.IPAM{Driver: in.Driver, Options: in.Options}
	for _, c := range in.Config {
		out.Config = append(out.Config, network.IPAMConfig{
			Subnet:     c.Subnet,
			Gateway:    c.Gateway,
			IPRange:    c.IPRange,
			AuxAddress: c.AuxiliaryAddresses,
		})
	}
	return out
}

// attachments are sorted by the networks' names. A service has its own name as an alias in each.
func (l *load) attachments(name string, s *types.ServiceConfig) []swarm.NetworkAttachmentConfig {
	out := []swarm.NetworkAttachmentConfig{}
	if own := nodeNetwork(s); own != "" {
		if len(s.Networks) > 0 {
			l.noteUnmet([]string{"services", name, "networks"},
				"networks have no effect together with network_mode: %s: keep one of them", own)
		}
		return append(out, swarm.NetworkAttachmentConfig{Target: own})
	}
	for _, key := range networksOf(s) {
		one, named := swarm.NetworkAttachmentConfig{Target: l.networkName(key)}, true
		if c := s.Networks[key]; c != nil {
			if len(c.DriverOpts) > 0 {
				l.errorAbout([]string{"services", name, "networks", key, "driver_opts"},
					"networks of the swarm have no driver options for a single service: leave out driver_opts")
			}
			one.Aliases = slices.Clone(c.Aliases)
			named = c.UseServiceNameAlias == nil || *c.UseServiceNameAlias
			l.noteUnsupportedAttachment(name, key, c)
		}
		if named && container.NetworkMode(one.Target).IsUserDefined() {
			one.Aliases = append(one.Aliases, name)
		}
		out = append(out, one)
	}
	sort.SliceStable(out, func(i, j int) bool { return out[i].Target < out[j].Target })
	return out
}

// noteUnsupportedAttachment adds notes on settings of a service in a network that a swarm does not support.
func (l *load) noteUnsupportedAttachment(service, key string, c *types.ServiceNetworkConfig) {
	at := []string{"services", service, "networks", key}
	if len(c.LinkLocalIPs) > 0 || c.MacAddress != "" {
		l.noteUnmet(at, "link-local and MAC addresses in network %s have no effect in a swarm", key)
	}
	if c.GatewayPriority != 0 || c.Priority != 0 {
		l.noteAbout(at, "the priority of network %s has no effect in a swarm: tasks reach the outside through the "+
			"first network that is not internal", key)
	}
	if c.InterfaceName != "" {
		l.noteNoEffect(at, "interface_name in network %s has no effect in a swarm", key)
	}
}
