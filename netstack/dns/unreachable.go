package dns

import (
	"context"
	"net/netip"
	"slices"

	"github.com/miekg/dns"
)

// routedView is a View that knows which IPv4 addresses its clients can reach.
type routedView interface {
	// LacksIPv4 reports whether the machine has no default route for IPv4.
	LacksIPv4() bool
	// Reaches reports whether the clients can reach an IPv4 address all the same: in a private network, or by NAT64.
	Reaches(netip.Addr) bool
}

// withholdIPv4 returns an empty reply in place of IPv4 addresses that the clients cannot reach, if the name has IPv6
// addresses, too. Otherwise it returns nil. A task has an IPv4 route even if its machine has none, so its programs
// would prefer IPv4, and many of them try only one address.
func (s *Server) withholdIPv4(ctx context.Context, req *dns.Msg, answer []byte) *dns.Msg {
	view, ok := s.cfg.View.(routedView)
	if !ok || req.Question[0].Qtype != dns.TypeA || !view.LacksIPv4() {
		return nil
	}
	if opt := req.IsEdns0(); opt != nil && opt.Do() {
		return nil // the client checks signatures
	}
	addrs := addrsIn(answer)
	if slices.ContainsFunc(addrs, view.Reaches) {
		return nil
	}
	if len(addrs) == 0 || !s.hasIPv6(ctx, req.Question[0].Name) {
		return nil
	}
	return newReply(req)
}

// hasIPv6 reports whether the upstream name servers have an IPv6 address for a name.
func (s *Server) hasIPv6(ctx context.Context, name string) bool {
	req := new(dns.Msg).SetQuestion(name, dns.TypeAAAA)
	raw, err := req.Pack()
	if err != nil {
		return false
	}
	answer, err := s.cfg.Forwarder.forward(ctx, s.cfg.View.Upstream(), raw, req)
	return err == nil && len(addrsIn(answer)) > 0
}

// addrsIn returns the addresses in a reply; none if it is malformed.
func addrsIn(reply []byte) []netip.Addr {
	var msg dns.Msg
	if msg.Unpack(reply) != nil {
		return nil
	}
	var addrs []netip.Addr
	for _, record := range msg.Answer {
		if a, ok := addrOf(record); ok {
			addrs = append(addrs, a)
		}
	}
	return addrs
}
