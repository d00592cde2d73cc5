package netstack

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/netstack/dns/dnstest"
)

func at53(list ...string) []netip.AddrPort {
	var servers []netip.AddrPort
	for _, a := range addrs(list...) {
		servers = append(servers, netip.AddrPortFrom(a, 53))
	}
	return servers
}

// redirect connects to one server, whatever address is dialed. It stands for a task's stack, or for the host's.
type redirect struct {
	Egress
	to   netip.AddrPort
	note func(dialed netip.Addr) // optional
}

func (r redirect) DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if r.note != nil {
		r.note(to.Addr())
	}
	return new(net.Dialer).DialContext(ctx, network, r.to.String())
}

func (r *redirect) Dial(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	return r.DialContext(ctx, network, to)
}

// A task's look-ups reach the name servers that the task reaches.
func TestDNSUpstream(t *testing.T) {
	up := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) { dnstest.Reply(w, m) })
	dialed := make(chan string, 16)
	inside := &redirect{to: up, note: func(a netip.Addr) { dialed <- fmt.Sprint("task ", a) }}
	p := dnsWorld(t, at53("127.0.0.53")...)
	p.outside = redirect{to: up, note: func(a netip.Addr) { dialed <- fmt.Sprint("host ", a) }}
	p.tables().Services = map[netip.Addr]string{netip.MustParseAddr("10.1.0.2"): "web"}

	for name, tc := range map[string]struct {
		service, network, servers string
		want                      string // who connects, and to which address
	}{
		"none of its own":      {network: "net1", want: "host 127.0.0.53"},
		"a virtual IP":         {network: "net1", servers: "10.1.0.2", want: "task 10.1.0.2"},
		"a task":               {network: "net1", servers: "10.1.0.10", want: "task 10.1.0.10"},
		"outside":              {network: "net1", servers: "192.0.2.53", want: "host 192.0.2.53"},
		"in another network":   {network: "net1", servers: "10.2.0.2", want: "host 10.2.0.2"},
		"on its loopback":      {network: "net1", servers: "127.0.0.1", want: "task 127.0.0.1"},
		"unspecified":          {network: "net1", servers: "0.0.0.0", want: "task 0.0.0.0"},
		"the host's resolver":  {network: "net1", servers: "127.0.0.53", want: "host 127.0.0.53"},
		"outside, inside":      {network: "net1", servers: "10.2.0.2 10.1.0.2", want: "host 10.2.0.2"},
		"its own service":      {service: "web", network: "net1", servers: "10.1.0.2", want: "host 127.0.0.53"},
		"itself, then another": {service: "web", network: "net1", servers: "10.1.0.2 10.1.0.9", want: "task 10.1.0.9"},
		"internal":             {network: "net2"},
		"internal, outside":    {network: "net2", servers: "192.0.2.53 10.1.0.2"},
		"internal, both":       {network: "net2", servers: "192.0.2.53 10.2.0.2", want: "task 10.2.0.2"},
		"internal, the host's": {network: "net2", servers: "127.0.0.53", want: "task 127.0.0.53"},
	} {
		t.Run(name, func(t *testing.T) {
			server := p.serveTest(t, DNSConfig{
				Service:    tc.service,
				NetworkIDs: []string{tc.network},
				Internal:   tc.network == "net2",
				Upstream:   at53(strings.Fields(tc.servers)...),
				Inside:     inside,
			})

			dnstest.Query(t, "udp", server, "example.test.", dns.TypeA, nil)

			var got string
			if len(dialed) > 0 {
				got = <-dialed
			}
			for len(dialed) > 0 { // on a slow machine, the next server is asked, too
				<-dialed
			}
			if got != tc.want {
				t.Errorf("the first connection is %q, want %q", got, tc.want)
			}
		})
	}
}

// A name server on the task's loopback that forwards to 127.0.0.11 gets no endless chain of queries, and the task's
// next server answers.
func TestDNSUpstreamLoop(t *testing.T) {
	var node atomic.Pointer[string]
	var rounds atomic.Int32
	forwarder := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		rounds.Add(1)
		query := m.Copy()
		query.Id = dns.Id()
		if reply, err := dns.Exchange(query, *node.Load()); err == nil {
			reply.Id = m.Id
			_ = w.WriteMsg(reply)
		}
	})
	next := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		dnstest.Reply(w, m, "example.test. 60 IN TXT next")
	})
	p := dnsWorld(t)
	p.outside = redirect{to: next}
	node.Store(new(p.serveTest(t, DNSConfig{
		NetworkIDs: []string{"net1"}, Upstream: at53("127.0.0.1", "192.0.2.53"), Inside: &redirect{to: forwarder},
	})))

	got := dnstest.Answers(dnstest.Query(t, "udp", *node.Load(), "example.test.", dns.TypeTXT, nil))
	if want := []string{`60 TXT "next"`}; !cmp.Equal(got, want) {
		t.Errorf("the answer is %q, want %q", got, want)
	}
	if n := rounds.Load(); n > 2 { // the second is the server's own query, if it was slow to send that
		t.Errorf("the name server got the query %d times", n)
	}
}
