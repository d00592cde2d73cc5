package netstack

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/dns/dnstest"
)

func addrs(s ...string) []netip.Addr {
	var as []netip.Addr
	for _, a := range s {
		as = append(as, netip.MustParseAddr(a))
	}
	return as
}

// owned is a name with one owner.
func owned(owner string, as ...string) []Name { return []Name{{Owner: owner, Addrs: addrs(as...)}} }

// dnsTables are two networks: "web" is a service in both, "db" only in the second, which is internal.
func dnsTables() *Tables {
	return &Tables{MeshSubnet: netip.MustParsePrefix("100.127.0.0/16"), Networks: []Network{
		{
			ID: "net1", Name: "front",
			Subnets: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/24")}, Gateways: addrs("10.1.0.1"),
			VIPs: []VIP{{Addr: netip.MustParseAddr("10.1.0.2"), Service: "web"}},
			Names: map[string][]Name{
				"web":       owned("web", "10.1.0.2"),
				"tasks.web": owned("web", "10.1.0.10", "10.1.0.11"),
			},
		},
		{
			ID: "net2", Name: "back", Internal: true,
			Subnets: []netip.Prefix{netip.MustParsePrefix("10.2.0.0/20")}, Gateways: addrs("10.2.0.1"),
			VIPs:  []VIP{{Addr: netip.MustParseAddr("10.2.0.2"), Service: "web"}},
			Names: map[string][]Name{"web": owned("web", "10.2.0.2"), "db": owned("db", "10.2.0.9")},
		},
	}}
}

// dnsWorld is a proxy that does not run: DNS at 127.0.0.11 needs no stack.
func dnsWorld(t testing.TB, upstream ...netip.AddrPort) *proxy {
	tabs := compile(dnsTables())
	if len(upstream) == 0 {
		upstream = []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:1")}
	}
	cfg := Config{Resolvers: upstream, Logger: slog.New(slog.DiscardHandler)}
	p, err := newProxy(cfg, func() *tables { return tabs })
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// serveTest starts a task's server on loopback and returns its address.
func (p *proxy) serveTest(t testing.TB, cfg DNSConfig) string {
	t.Helper()
	cfg.UDP, cfg.TCP = dnstest.Listen(t)
	addr := cfg.UDP.LocalAddr().String()
	c, err := p.serveDNS(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return addr
}

// Name servers get no query of an internal task, and no reverse query about addresses of the overlay or the mesh.
func TestDNSWithholds(t *testing.T) {
	var queries atomic.Int32
	up := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) { queries.Add(1); dnstest.Reply(w, m) })
	p := dnsWorld(t, up)
	internal := p.serveTest(t, DNSConfig{NetworkIDs: []string{"net2"}, Internal: true})
	p.outside = redirect{to: up}
	withDNS := p.serveTest(t, DNSConfig{NetworkIDs: []string{"net2"}, Internal: true, Upstream: at53("203.0.113.53")})
	open := p.serveTest(t, DNSConfig{NetworkIDs: []string{"net1"}})
	for _, s := range []string{internal, withDNS} {
		if r := dnstest.Query(t, "udp", s, "x.attacker.test.", dns.TypeA, nil); r.Rcode != dns.RcodeNameError {
			t.Errorf("internal: %s", dns.RcodeToString[r.Rcode])
		}
	}
	for _, name := range []string{"9.0.2.10.in-addr.arpa.", "7.0.127.100.in-addr.arpa.", "4.1.10.in-addr.arpa."} {
		dnstest.Query(t, "udp", open, name, dns.TypePTR, nil)
	}
	if n := queries.Load(); n != 1 { // 10.1.4.0/24 is in no overlay
		t.Errorf("%d queries reached the name server, want one", n)
	}
}

// While many queries of a task are being forwarded, it can still resolve local names, and another task can resolve all.
func TestDNSForwardLimit(t *testing.T) {
	release := make(chan struct{})
	var seen sync.Map
	var distinct atomic.Int32
	up := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		if strings.HasPrefix(m.Question[0].Name, "slow") {
			if _, again := seen.LoadOrStore(m.Question[0].Name, true); !again {
				distinct.Add(1)
			}
			<-release
		}
		dnstest.Reply(w, m)
	})
	p := dnsWorld(t, up)
	greedy := p.serveTest(t, DNSConfig{NetworkIDs: []string{"net1"}})
	other := p.serveTest(t, DNSConfig{NetworkIDs: []string{"net1"}})
	c, err := net.Dial("udp", greedy)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	slow := func(i int) string { return fmt.Sprintf("slow%d.test.", i) }
	ask := func(i int) {
		b, _ := new(dns.Msg).SetQuestion(slow(i), dns.TypeA).Pack()
		_, _ = c.Write(b)
	}
	for i := range maxTaskForwards {
		ask(i)
		if i%32 == 31 { // the server has read them all when it answers this one
			dnstest.Query(t, "udp", greedy, "web.", dns.TypeA, nil)
		}
	}
	if r := dnstest.Query(t, "udp", greedy, "one.more.test.", dns.TypeA, nil); r.Rcode != dns.RcodeServerFailure {
		t.Errorf("over the limit: %s", dns.RcodeToString[r.Rcode])
	}
	if r := dnstest.Query(t, "udp", greedy, "web.", dns.TypeA, nil); len(r.Answer) != 1 {
		t.Error("a local name was not resolved")
	}
	if r := dnstest.Query(t, "udp", other, "quick.test.", dns.TypeA, nil); r.Rcode != 0 {
		t.Errorf("another task: %s", dns.RcodeToString[r.Rcode])
	}
	close(release)
	polltest.Until(t, "the places become free for all", func() bool {
		// On a slow machine a query's time is over before it gets a place, and a resolver then repeats it.
		for i := range maxTaskForwards {
			if _, isForwarded := seen.Load(slow(i)); !isForwarded {
				ask(i)
			}
		}
		return distinct.Load() == maxTaskForwards
	})
}

func TestDNSAtGateway(t *testing.T) {
	w := newTestWorld(t)
	up := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		dnstest.Reply(w, m, "example.test. 60 IN A 203.0.113.5")
	})
	n := w.node("100.127.0.1", func(c *Config) { c.Resolvers = []netip.AddrPort{up} })
	t1, t2 := w.task(n, "10.1.0.10"), w.task(n, "10.2.0.9")
	n.set(dnsTables())
	query := func(task *testTask, network, gateway, name string) *dns.Msg {
		to := netip.MustParseAddrPort(gateway + ":53")
		var c net.Conn
		var err error
		if network == "tcp" {
			c, err = task.dial(t.Context(), to.String())
		} else {
			c, err = task.dialUDP(netip.AddrPortFrom(task.addr, 0), to)
		}
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conn := &dns.Conn{Conn: c}
		if network == "tcp" { // dns.Conn adds the length to messages because c is no PacketConn
			_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
		}
		client := &dns.Client{Net: network, Timeout: time.Minute}
		r, _, err := client.ExchangeWithConn(new(dns.Msg).SetQuestion(name, dns.TypeA), conn)
		if err != nil {
			t.Fatalf("%s %s: %v", network, name, err)
		}
		return r
	}
	for _, network := range []string{"udp", "tcp"} {
		if got := dnstest.Answers(query(t1, network, "10.1.0.1", "web.")); !cmp.Equal(got, []string{"5 A 10.1.0.2"}) {
			t.Errorf("%s: %v", network, got)
		}
		if r := query(t1, network, "10.1.0.1", "example.test."); len(r.Answer) != 1 {
			t.Errorf("%s: forwarded: %v", network, r)
		}
		if r := query(t2, network, "10.2.0.1", "example.test."); r.Rcode != dns.RcodeNameError {
			t.Errorf("%s: internal: %v", network, r)
		}
	}
	tables := dnsTables()
	tables.Networks = tables.Networks[1:]
	n.set(tables)
	if len(n.proxy.live.Load().gateways.servers) != 1 {
		t.Error("a network that is gone still has its server")
	}
}

// The tables change while there are queries.

func TestDNSRace(t *testing.T) {
	w := newTestWorld(t)
	n := w.node("100.127.0.1", nil)
	n.set(dnsTables())
	server := n.proxy.serveTest(t, DNSConfig{NetworkIDs: []string{"net1", "net2"}})
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			n.set(dnsTables())
		}
	})
	for range 4 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if r := dnstest.Query(t, "udp", server, "web.", dns.TypeA, nil); len(r.Answer) != 1 {
					t.Errorf("%d answers", len(r.Answer))
				}
			}
		})
	}
	wg.Wait()
}
