package dns

import (
	"net/netip"
	"strings"

	"github.com/miekg/dns"
)

// filteredView is a View whose clients may have egress lists. Names are in lower case, without the last dot.
type filteredView interface {
	// AdmitQuery reports whether a client's query for a name may be forwarded.
	AdmitQuery(client netip.Addr, name string) bool
	// Learn gets the addresses that a client is about to receive for a name.
	Learn(client netip.Addr, name string, addrs []netip.Addr)
}

// refuse returns the reply to a query that must not be forwarded for this client, or nil. It is NXDOMAIN for the reason
// that resolve gives.
func (s *Server) refuse(client netip.Addr, req *dns.Msg) *dns.Msg {
	view, ok := s.cfg.View.(filteredView)
	if !ok || view.AdmitQuery(client, canonicalName(req.Question[0].Name)) {
		return nil
	}
	s.count("withheld")
	return failure(req, dns.RcodeNameError)
}

// learn passes the addresses in a client's reply to the view, and returns the reply.
func (s *Server) learn(client netip.Addr, req *dns.Msg, reply []byte) []byte {
	view, ok := s.cfg.View.(filteredView)
	var msg dns.Msg
	if ok && msg.Unpack(reply) == nil {
		name := req.Question[0].Name
		view.Learn(client, canonicalName(name), addrsOf(name, msg.Answer))
	}
	return reply
}

// addrsOf returns the addresses at the end of a name's chain of CNAME records.
func addrsOf(name string, records []dns.RR) (addrs []netip.Addr) {
	const longestChain = 32
	for range longestChain {
		next := ""
		for _, record := range records {
			if !strings.EqualFold(record.Header().Name, name) {
				continue
			}
			if alias, ok := record.(*dns.CNAME); ok {
				next = alias.Target
			} else if a, ok := addrOf(record); ok {
				addrs = append(addrs, a)
			}
		}
		if next == "" || len(addrs) > 0 {
			break
		}
		name = next
	}
	return addrs
}

// addrOf returns the address of an A or AAAA record.
func addrOf(record dns.RR) (netip.Addr, bool) {
	var ip []byte
	switch r := record.(type) {
	case *dns.A:
		ip = r.A
	case *dns.AAAA:
		ip = r.AAAA
	}
	a, ok := netip.AddrFromSlice(ip)
	return a.Unmap(), ok
}
