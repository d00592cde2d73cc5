package dnszone

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state/reason"
)

// ownerName returns the name of a host's owner records. These are TXT records "swarm=ID address=ADDRESS", one for each
// address record of a swarm. With "swarm=ID" alone, a user hands all address records of the host to that swarm.
func ownerName(host string) string {
	if name, ok := strings.CutPrefix(host, "*."); ok {
		return "_meshswarm-wildcard." + name
	}
	return "_meshswarm." + host
}

// holdings are the DNS records of a host, sorted by who owns them, from the view of one swarm.
type holdings struct {
	host, swarm string
	// own and foreign are the address records that this swarm has and has not made. owners are the swarm's owner
	// records, by address.
	own, foreign []record
	owners       map[string]record
	// offer holds the TXT record with which a user hands the host to this swarm. rivals are the owner records of other
	// swarms.
	offer, rivals []record
	alias         string
	proxied       bool
}

// holdingsOf sorts the records at a host and at its ownerName.
func holdingsOf(swarmID, host string, found []record) holdings {
	h := holdings{host: host, swarm: "swarm=" + swarmID, owners: map[string]record{}}
	for _, r := range found {
		if r.name == host || r.kind != "TXT" {
			continue
		}
		switch swarm, address, ok := strings.Cut(r.data, " address="); {
		case swarm == h.swarm && ok:
			h.owners[address] = r
		case swarm == h.swarm:
			h.offer = append(h.offer, r)
		case strings.HasPrefix(swarm, "swarm=") && ok:
			h.rivals = append(h.rivals, r)
		}
	}
	for _, r := range found {
		_, owned := h.owners[r.data]
		h.proxied = h.proxied || r.proxied
		switch {
		case r.name != host:
		case r.kind == "CNAME":
			h.alias = r.data
		case r.kind != "A" && r.kind != "AAAA":
		case owned:
			h.own = append(h.own, r)
		default:
			h.foreign = append(h.foreign, r)
		}
	}
	return h
}

func addressesOf(records []record) (all []netip.Addr) {
	for _, r := range records {
		if a, err := netip.ParseAddr(r.data); err == nil {
			all = append(all, a)
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all
}

func (h holdings) owner(address string) record {
	return record{name: ownerName(h.host), kind: "TXT", data: h.swarm + " address=" + address, ttl: ttl}
}

// A step brings a host's records closer to what they should be. The removals and the additions are each safe on their
// own, because they are sent in separate requests.
type step struct {
	remove, add []record
	// problem says what is in the way, and what to do.
	problem reason.Message
}

// next returns the next step. It removes an address only while the host has another address that serves, so replacing
// all addresses takes two steps.
func (h holdings) next(e entries) (s step) {
	handOver := reason.Sprintf("to hand the name over to this swarm, add the TXT record %s with the value %s",
		ownerName(h.host), h.swarm)
	switch {
	case h.alias != "":
		return step{problem: reason.Sprintf("it is a CNAME for %s: delete that record at the DNS provider, or remove "+
			"the option dns", reason.Private(reason.Clip(h.alias, 100)))}
	case h.proxied:
		return step{problem: reason.Public(`it is proxied by Cloudflare: switch its records to "DNS only", or remove ` +
			"the option dns")}
	case h.offer != nil && h.foreign != nil:
		for _, r := range h.foreign {
			r.ttl = ttl
			s.add = append(s.add, h.owner(r.data), r)
		}
		return s
	case h.offer != nil:
		return step{remove: slices.Concat(h.rivals, h.offer)}
	case h.rivals != nil:
		return step{problem: reason.Sprintf("its records belong to another swarm: %s", handOver)}
	case h.foreign != nil:
		s.problem = reason.Sprintf("it has a record for %s that the swarm has not made: delete it at the DNS "+
			"provider, or, %s", reason.Private(h.foreign[0].data), handOver)
		if h.own == nil { // the name may lead to another server, which must not lose a part of its clients
			return s
		}
	}
	has := addressesOf(h.own)
	present := addressesOf(slices.Concat(h.own, h.foreign))
	want := e.want(has)
	for _, a := range want {
		if slices.Contains(present, a) {
			continue
		}
		if _, ok := h.owners[a.String()]; !ok {
			s.add = append(s.add, h.owner(a.String()))
		}
		r := record{name: h.host, kind: "AAAA", data: a.String(), ttl: ttl}
		if a.Is4() {
			r.kind = "A"
		}
		s.add = append(s.add, r)
	}
	for address, owner := range h.owners {
		a, _ := netip.ParseAddr(address)
		replaces := func(o netip.Addr) bool {
			if !slices.Contains(e.serving, o) || !slices.Contains(want, o) {
				return false
			}
			// Only an A record replaces an A record, unless there is to be none.
			return o.Is4() || !a.Is4() || !slices.ContainsFunc(want, netip.Addr.Is4)
		}
		switch i := slices.IndexFunc(h.own, func(r record) bool { return r.data == address }); {
		case slices.Contains(want, a):
		case i < 0: // a user has deleted the address record
			s.remove = append(s.remove, owner)
		case slices.ContainsFunc(present, replaces):
			s.remove = append(s.remove, h.own[i], owner)
		}
	}
	return s
}
