package netstack

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/dns/dnstest"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/state/egress"
)

func egressList(value string) *egress.List {
	if value == "" {
		return nil
	}
	return egress.In(map[string]string{egress.Label: value})
}

// listedMachine is a machine whose tasks share a list, and the addresses that they have learned.
type listedMachine struct {
	*machine
	firewall *firewall.Firewall
	file     string
}

func newListedMachine(t *testing.T) *listedMachine {
	return &listedMachine{
		newMachine(t), firewall.New(slog.New(slog.DiscardHandler)), filepath.Join(t.TempDir(), "learned"),
	}
}

func (m *listedMachine) startWith(t *testing.T, list string, from *testAgent) *testAgent {
	m.egress = m.firewall.Open(firewall.Task{ServiceID: "s", List: egressList(list), File: m.file})
	return m.start(t, from)
}

func (m *listedMachine) change(a *testAgent, list string) {
	m.egress.SetList(egressList(list))
	a.set(m.tables)
}

func (m *listedMachine) refused(t *testing.T, to string) bool {
	c, err := m.tasks["10.0.16.2"].Dial(t.Context(), netip.MustParseAddrPort(to))
	if err == nil {
		_ = c.Close()
	}
	return err != nil && strings.Contains(err.Error(), "refused")
}

func (m *listedMachine) awaitRefusal(t *testing.T, want string) {
	t.Helper()
	polltest.Until(t, want+" is recorded", func() bool {
		return slices.ContainsFunc(m.firewall.Refusals("s"), func(r firewall.Refusal) bool {
			return fmt.Sprint(r.Protocol, " ", r.Host, ":", r.Port) == want
		})
	})
}

func mustWork(t *testing.T, conns ...net.Conn) {
	t.Helper()
	for i, c := range conns {
		if _, err := roundTrip(c, 1); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
	}
}

// mustEnd waits for the reset of an idle connection.
func mustEnd(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	_, err := c.Read(make([]byte, 1))
	if timeout, ok := errors.AsType[net.Error](err); err == nil || (ok && timeout.Timeout()) {
		t.Errorf("a forbidden connection is open: %v", err)
	}
}

func TestListRefuses(t *testing.T) {
	m := newListedMachine(t)
	m.startWith(t, "203.0.113.0/24:80,api.example.com", nil)
	m.egress.Learn("api.example.com", addrs("198.51.100.1", "10.0.16.1"))
	mustWork(t, m.dial(t, "tcp", "203.0.113.9:80"), m.dial(t, "tcp", "198.51.100.1:443"),
		m.dial(t, "udp", "203.0.113.9:80"), m.dial(t, "tcp", atVIP(vip4, 80)))
	before := m.out.count()
	for _, to := range []string{"203.0.113.9:81", "198.51.100.2:443", "10.0.16.1:443"} {
		if !m.refused(t, to) {
			t.Errorf("%s is not refused", to)
		}
	}
	_, _ = m.dialUDP(t, "10.0.16.2:4001", "203.0.113.9:81").Write([]byte("x"))
	m.awaitRefusal(t, "tcp 203.0.113.9:81")
	m.awaitRefusal(t, "udp 203.0.113.9:81")
	if m.out.count() != before {
		t.Error("something has left")
	}
}

func (m *listedMachine) dialUDP(t *testing.T, from, to string) net.Conn {
	t.Helper()
	c, err := m.tasks["10.0.16.2"].DialUDP(netip.MustParseAddrPort(from), netip.MustParseAddrPort(to))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestChangedListEndsConnections(t *testing.T) {
	for _, name := range []string{"same agent", "after an upgrade"} {
		t.Run(name, func(t *testing.T) {
			m := newListedMachine(t)
			a := m.startWith(t, "api.example.com,203.0.113.0/24", nil)
			m.egress.Learn("api.example.com", addrs("198.51.100.1"))
			stay := []net.Conn{m.dial(t, "tcp", "198.51.100.1:443"), m.dial(t, "tcp", "port"), m.dial(t, "udp", "port")}
			tcp, udp := m.dial(t, "tcp", "203.0.113.9:80"), m.dial(t, "udp", "203.0.113.9:80")
			mustWork(t, append(stay, tcp, udp)...)
			if name == "after an upgrade" {
				a = m.startWith(t, "api.example.com,203.0.113.0/24", a)
				mustWork(t, tcp, udp, m.dial(t, "tcp", "198.51.100.1:443"))
			}
			m.change(a, "api.example.com:443")
			mustEnd(t, tcp)
			before := m.out.count()
			_, _ = udp.Write([]byte("x"))
			m.awaitRefusal(t, "udp 203.0.113.9:80")
			if m.out.count() != before {
				t.Error("a datagram has left")
			}
			if name == "same agent" {
				mapping := a.proxy.live.Load().egress.udp.find(netip.MustParseAddrPort("10.0.16.2:4000"))
				if known, _ := mapping.accept(netip.MustParseAddrPort("203.0.113.9:80")); known {
					t.Error("the forbidden peer may still send to the task")
				}
			}
			mustWork(t, stay...)
		})
	}
}

func TestFirstListKeepsAllowedConnections(t *testing.T) {
	m := newListedMachine(t)
	a := m.startWith(t, "", nil)
	m.egress.Learn("api.example.com", addrs("198.51.100.1"))
	allowed, other := m.dial(t, "tcp", "198.51.100.1:443"), m.dial(t, "tcp", "198.51.100.2:443")
	mustWork(t, allowed, other)
	for i := range 1000 { // the open connection outlives its entry
		m.egress.Learn("store.example.com", addrs(fmt.Sprintf("2001:db8::%x", i)))
	}
	m.change(a, "api.example.com")
	mustEnd(t, other)
	mustWork(t, allowed)
}

// What a task sends first from a published port is egress, and its replies to clients are not.
func TestListAtPublishedUDPPort(t *testing.T) {
	server := newListedMachine(t)
	server.startWith(t, "none", nil)
	mustWork(t, server.dial(t, "udp", "port"))

	m := newListedMachine(t)
	m.tables.Ports[1].Backends, m.tables.Ports[1].Target = []PortBackend{{Addr: addr("10.0.16.2")}}, 5060
	a := m.startWith(t, "none", nil)
	phone := m.dialUDP(t, "10.0.16.2:5060", "203.0.113.9:5060")
	_, _ = phone.Write([]byte("x"))
	m.awaitRefusal(t, "udp 203.0.113.9:5060")

	// The port listens on loopback, so the node would not choose its socket for this peer.
	m.change(a, "203.0.113.9")
	pub := a.proxy.live.Load().publish
	pub.mu.Lock()
	port := pub.ports[portKey{"udp", m.udp}]
	socket := port.open[0].udp
	pub.mu.Unlock()
	peer := udpClient{port: port.key, client: netip.MustParseAddrPort("203.0.113.9:5060"), local: socket.local}
	if port.openFrom(socket, peer, netip.MustParseAddrPort("10.0.16.2:5060")) == nil {
		t.Fatal("no flow")
	}
	a = m.startWith(t, "203.0.113.9", a)
	for _, list := range []string{"203.0.113.9:5060", "none"} {
		m.change(a, list)
		if open := a.proxy.live.Load().publish.udp.find(peer) != nil; open != (list != "none") {
			t.Errorf("after an upgrade, with the list %s, the flow is open: %t", list, open)
		}
	}
}

func TestListAndSites(t *testing.T) {
	m := newListedMachine(t)
	m.tables.SiteHosts = map[string]bool{"shop.example.com": true, "wiki.internal": true}
	m.tables.SitePorts = map[uint16]func(net.Conn){443: func(c net.Conn) {
		_, _ = io.Copy(c, c)
		_ = c.Close()
	}}
	a := m.startWith(t, "public", nil)
	m.egress.Learn("shop.example.com", addrs("192.168.1.1"))
	m.egress.Learn("wiki.internal", addrs("10.0.16.1"))
	m.egress.Learn("nas.example.com", addrs("192.168.1.2"))
	shop, wiki := m.dial(t, "tcp", "192.168.1.1:443"), m.dial(t, "tcp", "10.0.16.1:443")
	mustWork(t, shop, wiki)
	if !m.refused(t, "192.168.1.1:22") || !m.refused(t, "192.168.1.2:443") || m.out.count() > 0 {
		t.Error("a name has opened a private address")
	}
	m.change(a, "wiki.internal:443")
	mustEnd(t, shop)
	mustWork(t, wiki)
	m.change(a, "none")
	mustEnd(t, wiki)
	polltest.Until(t, "the connections are forgotten", func() bool {
		flows := &a.proxy.live.Load().egress.flows
		flows.mu.Lock()
		defer flows.mu.Unlock()
		return len(flows.byKey) == 0
	})
}

// A link's reader may still hold a packet when the link is detached.
func TestDetachedTaskSendsNothing(t *testing.T) {
	m := newListedMachine(t)
	a := m.startWith(t, "none", nil)
	if err := a.fabric.link(addr("10.0.16.2")).Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		t.Fatal(err)
	}
	if a.proxy.maySend(addr("10.0.16.2"), netip.MustParseAddrPort("203.0.113.9:80")) {
		t.Error("the task has lost its list")
	}
}

func TestListFiltersDNS(t *testing.T) {
	var leaked atomic.Int32
	p := dnsWorld(t, dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		if !strings.EqualFold(m.Question[0].Name, "api.example.com.") {
			leaked.Add(1)
		}
		dnstest.Reply(w, m, "edge.cdn.test. 1 IN A 192.0.2.1", "api.example.com. 1 IN CNAME Next.cdn.test.",
			"next.cdn.test. 1 IN CNAME edge.cdn.test.", "unrelated.test. 1 IN A 192.0.2.2")
	}))
	for _, place := range []string{"udp", "tcp", "gateway"} {
		f := firewall.New(p.log).Open(firewall.Task{List: egressList("api.example.com")})
		network, server := place, p.serveTest(t, DNSConfig{NetworkIDs: []string{"net1"}, Egress: f})
		if place == "gateway" {
			p.filterOf = func(netip.Addr) (*firewall.Filter, bool) { return f, true }
			udp, tcp := dnstest.Listen(t)
			s := p.startDNS(&dnsView{proxy: p, networkIDs: []string{"net1"}, atGateway: true}, newConnLimit(8, 16),
				udp, tcp, p.log)
			defer s.Close()
			network, server = "udp", udp.LocalAddr().String()
		}
		for name, want := range map[string]int{
			"API.example.com.": dns.RcodeSuccess, "web.": dns.RcodeSuccess, "edge.cdn.test.": dns.RcodeNameError,
		} {
			if got := dnstest.Query(t, network, server, name, dns.TypeA, nil).Rcode; got != want {
				t.Errorf("%s: %s: got %s", place, name, dns.RcodeToString[got])
			}
		}
		for to, want := range map[string]bool{"192.0.2.1:443": true, "192.0.2.2:443": false} {
			if _, got := f.Check(firewall.Destination{To: netip.MustParseAddrPort(to)}, firewall.Pass{}); got != want {
				t.Errorf("%s: %s: got %t", place, to, got)
			}
		}
	}
	if leaked.Load() > 0 {
		t.Error("the name server has seen a refused name")
	}
}
