package network

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// manyAddrs is the number of addresses of many.example.test: too many for a datagram.
const manyAddrs = 300

// startNameServer starts a name server outside the swarm, at port 53, because a service's --dns has no port.
func startNameServer(t *testing.T, addr string) string {
	t.Helper()
	answer := dns.HandlerFunc(func(w dns.ResponseWriter, req *dns.Msg) {
		m := new(dns.Msg).SetReply(req)
		q, size := req.Question[0], dns.MinMsgSize
		head := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET, Ttl: 1}
		edns := req.IsEdns0()
		if edns != nil {
			size = int(edns.UDPSize())
			m.SetEdns0(dns.DefaultMsgSize, false)
		}
		switch {
		case q.Name == "edns.example.test." && edns == nil:
			m.Answer = append(m.Answer, &dns.TXT{Hdr: head, Txt: []string{"none"}})
		case q.Name == "edns.example.test.":
			m.Answer = append(m.Answer, &dns.TXT{Hdr: head, Txt: []string{fmt.Sprint(size)}})
		case q.Name == "host.example.test.":
			m.Answer = append(m.Answer, &dns.A{Hdr: head, A: net.IPv4(198, 51, 100, 1)})
		case q.Name == "many.example.test.":
			for i := range manyAddrs {
				m.Answer = append(m.Answer, &dns.A{Hdr: head, A: net.IPv4(198, 51, byte(i>>8), byte(i))})
			}
		default:
			m.Rcode = dns.RcodeNameError
		}
		if w.LocalAddr().Network() == "udp" {
			m.Truncate(size)
		}
		_ = w.WriteMsg(m) // a client that is gone sends its query again
	})
	grams, err := net.ListenPacket("udp", net.JoinHostPort(addr, "53"))
	if errors.Is(err, syscall.EACCES) {
		lab.AsRoot(t, "serve port 53")
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		skiptest.Lacks(t, "no name server can run here: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	streams, err := net.Listen("tcp", net.JoinHostPort(addr, "53"))
	if err != nil {
		grams.Close()
		t.Fatal(err)
	}
	for _, s := range []*dns.Server{{PacketConn: grams, Handler: answer}, {Listener: streams, Handler: answer}} {
		up, ended := make(chan struct{}), make(chan error, 1)
		s.NotifyStartedFunc = func() { close(up) }
		go func() { ended <- s.ActivateAndServe() }()
		<-up
		t.Cleanup(func() {
			if err := errors.Join(s.Shutdown(), <-ended); err != nil {
				t.Errorf("name server: %v", err)
			}
		})
	}
	return addr
}
