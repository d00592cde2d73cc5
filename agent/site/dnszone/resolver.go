package dnszone

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

const (
	// queryTimeout is the time for one authoritative server, of which Lookup tries maxServers.
	queryTimeout, maxServers = 2 * time.Second, 3
	// lookupTimeout is the time for a name, with all its aliases.
	lookupTimeout = 15 * time.Second
	// keepServers is how long the name servers of zones are cached.
	keepServers = 10 * time.Minute
	maxAliases  = 8
	// resolvConf names the node's resolvers.
	resolvConf = "/etc/resolv.conf"
)

// A Resolver looks names up at their authoritative servers, because the node's resolver may cache an old answer for
// hours. It uses the node's resolver to find these servers, and in their place if they do not answer. It is safe
// for concurrent use.
//
// The node's resolver also caches that a name does not exist, and a private CA may use the same one. So a Resolver
// asks it about the name itself only as a last resort.
type Resolver struct {
	// Dial connects to name servers. If it is nil, no name has an address.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	mu      sync.Mutex
	servers map[string][]netip.Addr // by name; empty if no zone begins there
	expires time.Time
}

func (r *Resolver) system() *net.Resolver { return &net.Resolver{PreferGo: true, Dial: r.Dial} }

// Lookup follows the CNAME records of a name, and returns the last name with its addresses. A name that does not exist
// is no error, and a wildcard has no address.
func (r *Resolver) Lookup(ctx context.Context, name string) (last string, addrs []netip.Addr, err error) {
	if r.Dial == nil || strings.HasPrefix(name, "*.") {
		return name, nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for range maxAliases {
		records, ok := r.authoritative(ctx, name, append(domainsAbove(name), name), dns.TypeA, dns.TypeAAAA)
		if !ok {
			return r.cached(ctx, name)
		}
		target := aliasIn(records, name)
		if target == "" {
			return name, addressesOf(records), nil
		}
		name = target
	}
	return name, nil, errTooManyAliases
}

var errTooManyAliases = errors.New("too many CNAME records")

// Locate follows the CNAME records of a name at which p is about to add a record, and returns the last name. It ignores
// the CNAME records of wildcards, which the new record overrides. Names in the zones of p are read through p, so no
// resolver caches that they do not exist.
func (r *Resolver) Locate(ctx context.Context, p *Provider, name string) (string, error) {
	for range maxAliases {
		target, err := p.Alias(ctx, name)
		if errors.Is(err, ErrNoZone) {
			target = r.alias(ctx, name)
			if target != "" && target == r.alias(ctx, "_no"+name) {
				target = ""
			}
		} else if err != nil {
			return "", err
		}
		if target == "" {
			return name, nil
		}
		name = target
	}
	return "", errTooManyAliases
}

// alias returns the target of a name's CNAME record, or "" if it finds none. It asks for that type alone: for any
// other, a resolver would go on to the target.
func (r *Resolver) alias(ctx context.Context, name string) string {
	if r.Dial == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if records, ok := r.authoritative(ctx, name, domainsAbove(name), dns.TypeCNAME); ok {
		return aliasIn(records, name)
	}
	resolvers := []string{"127.0.0.1"} // the default of resolv.conf(5)
	if config, err := dns.ClientConfigFromFile(resolvConf); err == nil && len(config.Servers) > 0 {
		resolvers = config.Servers
	}
	for _, resolver := range resolvers {
		query := new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeCNAME)
		answer, err := r.exchange(ctx, "udp", withPort(resolver), query)
		if err == nil && (answer.Rcode == dns.RcodeSuccess || answer.Rcode == dns.RcodeNameError) {
			return aliasIn(recordsOf(answer, name), name)
		}
	}
	return ""
}

// domainsAbove returns the domains that contain a name, the nearest first, without the top-level one.
func domainsAbove(name string) (domains []string) {
	for _, above, _ := strings.Cut(name, "."); strings.Contains(above, "."); _, above, _ = strings.Cut(above, ".") {
		domains = append(domains, above)
	}
	return domains
}

// cached is Lookup by the node's resolver.
func (r *Resolver) cached(ctx context.Context, name string) (string, []netip.Addr, error) {
	addrs, err := r.system().LookupNetIP(ctx, "ip", name+".")
	if notFound(err) {
		err = nil
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	if alias, _ := r.system().LookupCNAME(ctx, name+"."); alias != "" {
		name = plain(alias)
	}
	return name, addrs, err
}

func notFound(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return ok && e.IsNotFound
}

// authoritative returns a name's records of the given types from its authoritative servers. domains are the candidates
// for the name's zone, and are tried in order. ok is false if no such server answers.
func (r *Resolver) authoritative(
	ctx context.Context, name string, domains []string, kinds ...uint16,
) (records []record, ok bool) {
	for _, zone := range domains {
		silent := false
		for _, addr := range r.serversOf(ctx, zone) {
			found, err := r.ask(ctx, "udp", netip.AddrPortFrom(addr, 53).String(), name, kinds...)
			if err == nil {
				return found, true
			}
			silent = silent || !errors.Is(err, errNoAuthority)
		}
		if silent { // otherwise no zone begins here, or it has delegated the name
			break
		}
	}
	return nil, false
}

var errNoAuthority = errors.New("the answer is not authoritative")

// ask returns the records of a name at one of its authoritative servers.
func (r *Resolver) ask(ctx context.Context, network, server, name string, kinds ...uint16) (found []record, _ error) {
	for _, kind := range kinds {
		answer, err := r.exchange(ctx, network, server, question(name, kind))
		if err != nil {
			return nil, err
		}
		if !answer.Authoritative { // a firewall may answer in the server's place
			return nil, errNoAuthority
		}
		found = append(found, recordsOf(answer, name)...)
	}
	return found, nil
}

func (r *Resolver) exchange(ctx context.Context, network, server string, query *dns.Msg) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	c, err := r.Dial(ctx, network, server)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	client := dns.Client{Timeout: queryTimeout}
	answer, _, err := client.ExchangeWithConnContext(ctx, query.SetEdns0(1232, false), &dns.Conn{Conn: c})
	if err == nil && answer.Truncated {
		return nil, errors.New("the answer is truncated")
	}
	return answer, err
}

// serversOf returns an address for each of the first name servers of a zone. The zone's owner chooses them, so
// loopback and link-local addresses are left out.
func (r *Resolver) serversOf(ctx context.Context, zone string) []netip.Addr {
	r.mu.Lock()
	if now := time.Now(); now.After(r.expires) {
		r.servers, r.expires = map[string][]netip.Addr{}, now.Add(keepServers)
	}
	servers, ok := r.servers[zone]
	r.mu.Unlock()
	if ok {
		return servers
	}
	names, err := r.system().LookupNS(ctx, zone+".")
	for _, ns := range names[:min(len(names), maxServers)] {
		if addrs, _ := r.system().LookupNetIP(ctx, "ip", ns.Host); len(addrs) > 0 && addrs[0].IsGlobalUnicast() {
			servers = append(servers, addrs[0].Unmap())
		}
	}
	if len(servers) > 0 || notFound(err) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.servers[zone] = servers
	}
	return servers
}
