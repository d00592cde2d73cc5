package dns

import (
	"math/rand/v2"
	"net/netip"
	"strconv"
	"strings"

	"github.com/miekg/dns"
)

const (
	// ttlVIP is the TTL in seconds of a name whose addresses are VIPs. Docker uses 600. Software that caches a name for
	// so long keeps using an address that is gone, or that another service has by now. A VIP lives as long as its
	// service, and a freed address is not reused for ten seconds (cooldownTime in sched/pool.go), so a few seconds are
	// safe, and already save nearly all repeated queries.
	ttlVIP = 5
	// ttlTask is the TTL of a task's own address, which goes away with the task. A task that stops waits that long for
	// its clients (nameTime in agent/node/dataplane): change both.
	ttlTask = 1
	// maxAnswers bounds the records of one reply. No client would accept the reply for a service with thousands of
	// tasks.
	maxAnswers = 1024
)

// answer returns the reply to req, and false if the name is unknown here. The reply for a known name without a record
// of the wanted type is an empty NOERROR: after NXDOMAIN for AAAA, resolvers would also drop the A record that they
// have (RFC 4074 section 4.2).
func (v Names) answer(req *dns.Msg) (*dns.Msg, bool) {
	q := req.Question[0]
	name := canonicalName(q.Name)
	if p, ok := reversePrefix(name); ok {
		return v.answerPTR(req, p)
	}
	addrs, vip, ok := v.lookup(name)
	if !ok {
		return nil, false
	}
	if vip {
		return addrReply(req, addrs, ttlVIP), true
	}
	return addrReply(req, addrs, ttlTask), true
}

// addrReply returns the reply with those of the addresses that req asks for.
func addrReply(req *dns.Msg, addrs []netip.Addr, ttl uint32) *dns.Msg {
	q, resp := req.Question[0], newReply(req)
	for _, a := range addrs {
		if len(resp.Answer) == maxAnswers {
			break
		}
		switch {
		case a.Is4() && (q.Qtype == dns.TypeA || q.Qtype == dns.TypeANY):
			resp.Answer = append(resp.Answer, &dns.A{Hdr: rrHeader(q.Name, dns.TypeA, ttl), A: a.AsSlice()})
		case a.Is6() && (q.Qtype == dns.TypeAAAA || q.Qtype == dns.TypeANY):
			resp.Answer = append(resp.Answer, &dns.AAAA{Hdr: rrHeader(q.Name, dns.TypeAAAA, ttl), AAAA: a.AsSlice()})
		}
	}
	// Many clients only use the first address.
	rand.Shuffle(len(resp.Answer), func(i, j int) { resp.Answer[i], resp.Answer[j] = resp.Answer[j], resp.Answer[i] })
	return resp
}

// answerSite answers a query for the host of a site if the upstream name servers do not know it, and otherwise returns
// nil. upstream is their reply, if any. A name that they resolve keeps its address, which may be a CDN's. So for a name
// in a public domain, only NXDOMAIN is overridden, and other failures are passed on.
func (s *Server) answerSite(req *dns.Msg, upstream []byte) *dns.Msg {
	rcode := dns.RcodeServerFailure
	if len(upstream) >= headerLen {
		rcode = int(upstream[3] & 0xf)
	}
	if rcode == dns.RcodeSuccess || s.cfg.Sites == nil {
		return nil
	}
	name := canonicalName(req.Question[0].Name)
	addr := s.cfg.Sites.Site(name)
	if !addr.IsValid() {
		return nil
	}
	upstreamFailed := rcode != dns.RcodeNameError
	top := name[strings.LastIndexByte(name, '.')+1:]
	if upstreamFailed && top != "arpa" && isPublic(top) {
		return nil
	}
	return addrReply(req, []netip.Addr{addr}, ttlVIP)
}

// answerPTR answers a reverse query as Docker does: with the name and the network in which the name has that address.
func (v Names) answerPTR(req *dns.Msg, p netip.Prefix) (*dns.Msg, bool) {
	if !p.IsSingleIP() {
		return nil, false
	}
	var resp *dns.Msg
	for _, n := range v.networks {
		name, ok := n.PTR[p.Addr()]
		if !ok {
			continue
		}
		if resp == nil {
			resp = newReply(req)
		}
		if q := req.Question[0]; q.Qtype == dns.TypePTR || q.Qtype == dns.TypeANY {
			ptr := dns.Fqdn(name + "." + n.Name)
			resp.Answer = append(resp.Answer, &dns.PTR{Hdr: rrHeader(q.Name, dns.TypePTR, ttlTask), Ptr: ptr})
		}
	}
	return resp, resp != nil
}

// newReply returns an empty NOERROR. RecursionAvailable is always set: glibc takes an empty reply with neither AA nor
// RA for that of a lame server, and tries the next one.
func newReply(req *dns.Msg) *dns.Msg {
	resp := new(dns.Msg)
	resp.SetReply(req)
	resp.RecursionAvailable = true
	return resp
}

func rrHeader(name string, typ uint16, ttl uint32) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: typ, Class: dns.ClassINET, Ttl: ttl}
}

// canonicalName returns a name as it is in Network.Names: in lower case, without the dot at the end. A dot inside a
// label stays escaped ("a\.b"), so it never separates a name from its network.
func canonicalName(name string) string {
	return strings.TrimSuffix(dns.CanonicalName(name), ".")
}

// reversePrefix returns the addresses that a canonical name below in-addr.arpa or ip6.arpa stands for (RFC 1035 section
// 3.5, RFC 3596 section 2.5): a single one, or the prefix of a shorter name.
func reversePrefix(name string) (netip.Prefix, bool) {
	if rest, ok := cutZone(name, "in-addr.arpa"); ok {
		return reverse4(rest)
	}
	if rest, ok := cutZone(name, "ip6.arpa"); ok {
		return reverse6(rest)
	}
	return netip.Prefix{}, false
}

func cutZone(name, zone string) (labels []string, ok bool) {
	rest, ok := strings.CutSuffix(name, "."+zone)
	if !ok {
		return nil, false
	}
	return strings.Split(rest, "."), true
}

func reverse4(labels []string) (netip.Prefix, bool) {
	if len(labels) > 4 {
		return netip.Prefix{}, false
	}
	var b [4]byte
	for i, l := range labels {
		v, err := strconv.ParseUint(l, 10, 8)
		if err != nil || strconv.FormatUint(v, 10) != l {
			return netip.Prefix{}, false
		}
		b[len(labels)-1-i] = byte(v)
	}
	return netip.PrefixFrom(netip.AddrFrom4(b), 8*len(labels)), true
}

func reverse6(labels []string) (netip.Prefix, bool) {
	if len(labels) > 32 {
		return netip.Prefix{}, false
	}
	var b [16]byte
	for i, l := range labels {
		v, err := strconv.ParseUint(l, 16, 8)
		if err != nil || len(l) != 1 {
			return netip.Prefix{}, false
		}
		at := len(labels) - 1 - i
		b[at/2] |= byte(v) << (4 * (1 - at%2))
	}
	return netip.PrefixFrom(netip.AddrFrom16(b), 4*len(labels)), true
}
