package dns

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/publicsuffix"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Network is what the service DNS needs of an overlay network.
type Network struct {
	ID, Name string
	Internal bool
	// Names maps lower-case names, without a dot at the end, to their owners.
	Names map[string][]Name
	// Own maps a task's ID to names that resolve differently for that task, and to their addresses.
	Own map[string]map[string][]netip.Addr
	// PTR has the names of addresses.
	PTR map[netip.Addr]string
	// IsVIP reports whether an address is the virtual IP of a service.
	IsVIP func(netip.Addr) bool
}

// Name is one meaning of a name in a network: the addresses of one of its owners.
type Name struct {
	// Owner is the ID of the service, or of the task if it has no service. Stack is the owner's stack, or "".
	Owner, Stack string
	Addrs        []netip.Addr
}

// Names are the names that one task can resolve, or all tasks of one network.
type Names struct {
	networks []*Network // the most private first
	stack    string     // the task's stack, or ""
	task     string     // its ID, or ""
}

// For returns the names as the task with an ID sees them.
func (v Names) For(task string) Names {
	v.task = task
	return v
}

// NewNames returns the names of all the networks, for a task of a stack. A name that exists in several networks always
// resolves the same way, because the networks are searched in a fixed order: first those of the task's own stack, then
// internal networks, then the others by name. NewNames takes over and sorts nets.
func NewNames(nets []*Network, stack string) Names {
	if len(nets) < 2 {
		return Names{networks: nets, stack: stack}
	}
	prefix := stack + "_"
	own := func(n *Network) int {
		switch {
		case stack != "" && strings.HasPrefix(n.Name, prefix):
			return 0
		case n.Internal:
			return 1
		}
		return 2
	}
	slices.SortFunc(nets, func(a, b *Network) int {
		return cmp.Or(cmp.Compare(own(a), own(b)), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return Names{networks: nets, stack: stack}
}

// lookup returns the addresses of a name, and whether all are VIPs. NAME.NETWORK is NAME in that network only.
func (v Names) lookup(name string) (addrs []netip.Addr, vip, ok bool) {
	if owners := v.owners(name); owners != nil {
		addrs, vip = v.addrs(name, owners)
		return addrs, vip, true
	}
	for _, n := range v.networks {
		if host, ok := strings.CutSuffix(name, "."+strings.ToLower(n.Name)); ok {
			one := Names{[]*Network{n}, v.stack, v.task}
			if owners := one.owners(host); owners != nil {
				addrs, vip = one.addrs(host, owners)
				return addrs, vip, true
			}
		}
	}
	return nil, false, false
}

// owners returns the IDs of the services and tasks that a name stands for, or nil if the name is unknown. If the task's
// own stack has the name, in whatever network, these are the owners from that stack. Otherwise they are all owners in
// the first network that has the name. So if two stacks share a network and a name, each gets its own service.
func (v Names) owners(name string) (owners []string) {
	var others []string
	for _, n := range v.networks {
		list, ok := n.Names[name]
		if !ok {
			continue
		}
		first := others == nil
		if first {
			others = []string{}
		}
		for _, o := range list {
			if v.stack != "" && o.Stack == v.stack {
				owners = append(owners, o.Owner)
			}
			if first {
				others = append(others, o.Owner)
			}
		}
	}
	if owners == nil {
		return others
	}
	return owners
}

// addrs returns the addresses that the owners have under a name in the first network in which they have some, without
// duplicates. So a task that is in several networks counts once.
func (v Names) addrs(name string, owners []string) (addrs []netip.Addr, vip bool) {
	for _, n := range v.networks {
		if own := n.Own[v.task][name]; len(own) > 0 {
			return slices.Clone(own), false
		}
		vip = true
		for _, o := range n.Names[name] {
			if !slices.Contains(owners, o.Owner) {
				continue
			}
			vip = vip && len(o.Addrs) == 1 && n.IsVIP(o.Addrs[0])
			earlier := addrs
			for _, a := range o.Addrs {
				if !slices.Contains(earlier, a) {
					addrs = append(addrs, a)
				}
			}
		}
		if len(addrs) > 0 {
			return addrs, vip
		}
	}
	return nil, false
}

// privateDomains are the domains in which routers, clouds and companies name their machines (RFC 6762 appendix G).
var privateDomains = []string{"internal", "intranet", "private", "corp", "home", "lan", "local", "localdomain"}

// swarmHost matches the forms of the swarm's names: NAME, tasks.NAME, peers.NAME, SLOT.NAME and a task's container.
var swarmHost = lazyregexp.New(`^((tasks|peers|[0-9]+)\.)?[^.]+$|\.[0-9a-z]{25}$`)

// internal reports whether a name that is unknown here is a name of the swarm, such as that of a service that is gone.
// Queries for such names must not leak to upstream name servers. If a network has the name of a domain (shop, lan),
// names below it are forwarded, because tasks could not reach that domain otherwise.
func (v Names) internal(name string) bool {
	last := name[strings.LastIndexByte(name, '.')+1:]
	if strings.Contains(last, "_") { // STACK_SERVICE or NAME.STACK_NETWORK; no top-level domain has a "_"
		return true
	}
	if (name == "tasks."+last || name == "peers."+last) && !isDomain(last) {
		return true
	}
	return slices.ContainsFunc(v.networks, func(n *Network) bool {
		network := strings.ToLower(n.Name)
		host, below := strings.CutSuffix(name, "."+network)
		if network == "" || !below {
			return false
		}
		return swarmHost.MatchString(host) && !isDomain(network)
	})
}

// isDomain reports whether machines outside of the swarm are known to have names below domain.
func isDomain(domain string) bool { return slices.Contains(privateDomains, domain) || isPublic(domain) }

// isPublic reports whether domains are registered below domain.
func isPublic(domain string) bool {
	suffix, icann := publicsuffix.PublicSuffix("x." + domain)
	return (icann || strings.Contains(suffix, ".")) && strings.HasSuffix("."+domain, "."+suffix)
}
