package dns

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/netstack/dns/dnstest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func addrs(s ...string) []netip.Addr {
	var as []netip.Addr
	for _, a := range s {
		as = append(as, netip.MustParseAddr(a))
	}
	return as
}

// owned is a name with one owner.
func owned(owner string, as ...string) []Name { return []Name{{Owner: owner, Addrs: addrs(as...)}} }

// testView has some of two networks: "web" is a service in both, "db" only in the second, which is internal.
type testView struct {
	front, back bool
	isolated    bool
	upstream    []netip.AddrPort
}

func (v testView) Names() Names {
	var nets []*Network
	if v.front {
		nets = append(nets, &Network{
			ID: "net1", Name: "front",
			Names: map[string][]Name{
				"web": owned("web", "10.1.0.2"), "tasks.web": owned("web", "10.1.0.10", "10.1.0.11"),
				"web.1.abc": owned("web", "10.1.0.10"), "empty": owned("empty"), "six": owned("six", "fd00::6"),
			},
			PTR:   map[netip.Addr]string{netip.MustParseAddr("10.1.0.10"): "web.1.abc"},
			IsVIP: func(a netip.Addr) bool { return a == netip.MustParseAddr("10.1.0.2") },
		})
	}
	if v.back {
		nets = append(nets, &Network{
			ID: "net2", Name: "back", Internal: true,
			Names: map[string][]Name{"web": owned("web", "10.2.0.2"), "db": owned("db", "10.2.0.9")},
			IsVIP: func(a netip.Addr) bool { return a == netip.MustParseAddr("10.2.0.2") },
		})
	}
	return NewNames(nets, "")
}

func (testView) Overlay(p netip.Prefix) bool {
	return netip.MustParsePrefix("10.0.0.0/8").Contains(p.Addr())
}
func (v testView) Upstream() Upstream { return Upstream{Servers: v.upstream} }
func (v testView) Isolated() bool     { return v.isolated }

type noLimit struct{}

func (noLimit) Acquire(netip.Addr) bool { return true }
func (noLimit) Release(netip.Addr)      {}

func testConfig(v testView) Config {
	dialer := func(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, to.String())
	}
	return Config{
		View:      v,
		Forwarder: NewForwarder(dialer),
		Limit:     noLimit{},
		Queries:   prometheus.NewCounterVec(prometheus.CounterOpts{Name: "queries"}, []string{"result"}),
		Logger:    slog.New(slog.DiscardHandler),
	}
}

// serve starts a server on loopback and returns its address.
func serve(t testing.TB, v testView) string {
	return serveThrough(t, v, func(l net.Listener) net.Listener { return l })
}

func serveThrough(t testing.TB, v testView, wrap func(net.Listener) net.Listener) string {
	t.Helper()
	cfg := testConfig(v)
	pc, ln := dnstest.Listen(t)
	addr := pc.LocalAddr().String()
	cfg.UDP, cfg.TCP = pc, wrap(ln)
	s := Serve(cfg)
	t.Cleanup(func() { _ = s.Close() })
	return addr
}

func TestLocalNames(t *testing.T) {
	both := serve(t, testView{front: true, back: true})
	internal := serve(t, testView{back: true, isolated: true})
	tests := []struct {
		name, server, q string
		typ             uint16
		rcode           int
		want            []string
	}{
		{"service", internal, "web.", dns.TypeA, 0, []string{"5 A 10.2.0.2"}},
		{"service in two networks", both, "web.", dns.TypeA, 0, []string{"5 A 10.2.0.2"}},
		{"case", both, "WeB.", dns.TypeA, 0, []string{"5 A 10.2.0.2"}},
		{"tasks", both, "tasks.web.", dns.TypeA, 0, []string{"1 A 10.1.0.10", "1 A 10.1.0.11"}},
		{"container", both, "web.1.abc.", dns.TypeA, 0, []string{"1 A 10.1.0.10"}},
		{"escaped dot is another name", internal, `web\.1\.abc.`, dns.TypeA, dns.RcodeNameError, nil},
		{"AAAA of a name with IPv4 only", both, "web.", dns.TypeAAAA, 0, nil},
		{"A of a name with IPv6 only", both, "six.", dns.TypeA, 0, nil},
		{"AAAA", both, "six.", dns.TypeAAAA, 0, []string{"1 AAAA fd00::6"}},
		{"MX", both, "web.", dns.TypeMX, 0, nil},
		{"known without addresses", both, "empty.", dns.TypeA, 0, nil},
		{"ANY", both, "tasks.web.", dns.TypeANY, 0, []string{"1 A 10.1.0.10", "1 A 10.1.0.11"}},
		{"name of another network", internal, "tasks.web.", dns.TypeA, dns.RcodeNameError, nil},
		{"PTR", both, "10.0.1.10.in-addr.arpa.", dns.TypePTR, 0, []string{"1 PTR web.1.abc.front."}},
		{"A of a PTR name", both, "10.0.1.10.in-addr.arpa.", dns.TypeA, 0, nil},
		{"PTR without task", both, "77.0.1.10.in-addr.arpa.", dns.TypePTR, dns.RcodeNameError, nil},
		{"SOA of a reverse zone inside", both, "5.2.10.in-addr.arpa.", dns.TypeSOA, dns.RcodeNameError, nil},
		{"unknown name for an internal task", internal, "secret.attacker.test.", dns.TypeA, dns.RcodeNameError, nil},
		{"zone transfer", both, "web.", dns.TypeAXFR, dns.RcodeRefused, nil},
	}
	for _, tt := range tests {
		for _, network := range []string{"udp", "tcp"} {
			if tt.typ == dns.TypeAXFR && network == "udp" {
				continue
			}
			t.Run(tt.name+" "+network, func(t *testing.T) {
				r := dnstest.Query(t, network, tt.server, tt.q, tt.typ, nil)
				if r.Rcode != tt.rcode || !r.RecursionAvailable {
					t.Errorf("rcode %s, want %s; recursion available: %v",
						dns.RcodeToString[r.Rcode], dns.RcodeToString[tt.rcode], r.RecursionAvailable)
				}
				if diff := cmp.Diff(tt.want, dnstest.Answers(r)); diff != "" {
					t.Error(diff)
				}
			})
		}
	}
}

func TestMalformedQueries(t *testing.T) {
	t.Parallel()
	server := serve(t, testView{front: true})
	send := func(raw []byte, patience time.Duration) *dns.Msg {
		c, err := net.Dial("udp", server)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(patience))
		_, _ = c.Write(raw)
		buf := make([]byte, 4096)
		n, err := c.Read(buf)
		if err != nil {
			return nil
		}
		m := new(dns.Msg)
		if err := m.Unpack(buf[:n]); err != nil {
			t.Fatal(err)
		}
		return m
	}
	pack := func(change func(*dns.Msg)) []byte {
		m := new(dns.Msg)
		m.SetQuestion("web.", dns.TypeA)
		change(m)
		b, err := m.Pack()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	whole := pack(func(*dns.Msg) {})
	tests := []struct {
		name  string
		raw   []byte
		rcode int // -1: no reply
	}{
		{"empty", nil, -1},
		{"short", whole[:11], -1},
		{"a reply", pack(func(m *dns.Msg) { m.Response = true }), -1},
		{"cut", whole[:len(whole)-3], dns.RcodeFormatError},
		{"no question", pack(func(m *dns.Msg) { m.Question = nil }), dns.RcodeFormatError},
		{"two questions", pack(func(m *dns.Msg) { m.Question = append(m.Question, m.Question[0]) }),
			dns.RcodeFormatError},

		{"notify", pack(func(m *dns.Msg) { m.Opcode = dns.OpcodeNotify }), dns.RcodeNotImplemented},
		{"chaos", pack(func(m *dns.Msg) { m.Question[0].Qclass = dns.ClassCHAOS }), dns.RcodeRefused},
		{"EDNS 1", pack(func(m *dns.Msg) { m.SetEdns0(1232, false); m.IsEdns0().SetVersion(1) }), dns.RcodeBadVers},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			patience := time.Minute
			if tt.rcode == -1 {
				patience = 300 * time.Millisecond
			}
			r := send(tt.raw, patience)
			switch {
			case r == nil && tt.rcode != -1:
				t.Error("no reply")
			case r != nil && r.Rcode != tt.rcode:
				t.Errorf("rcode %d, want %d", r.Rcode, tt.rcode)
			}
		})
	}
}

// patientListener accepts connections that the server never closes for being idle.
type patientListener struct{ net.Listener }

type patientConn struct{ net.Conn }

func (l patientListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return patientConn{c}, err
}

func (patientConn) SetDeadline(time.Time) error { return nil }

// notingListener reports when it has been closed.
type notingListener struct {
	net.Listener
	closed func()
}

func (l *notingListener) Close() error {
	defer l.closed()
	return l.Listener.Close()
}

// A query that is being forwarded when the next server takes over is still answered.
func TestShutdownAnswers(t *testing.T) {
	pc, ln := dnstest.Listen(t)
	var server atomic.Pointer[Server]
	closed, ended := make(chan struct{}), make(chan struct{})
	shutDown := sync.OnceFunc(func() { // the forwarder repeats a query whose answer is late
		server.Load().Shutdown()
		_ = server.Load().Close()
		close(ended)
	})
	up := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		go shutDown()
		<-closed // the shutdown has begun
		dnstest.Reply(w, m, "example.test. 60 IN A 203.0.113.5")
	})
	cfg := testConfig(testView{front: true, upstream: []netip.AddrPort{up}})
	cfg.UDP, cfg.TCP = pc, &notingListener{ln, sync.OnceFunc(func() { close(closed) })}
	server.Store(Serve(cfg))
	if r := dnstest.Query(t, "udp", pc.LocalAddr().String(), "example.test.", dns.TypeA, nil); len(r.Answer) != 1 {
		t.Error(r)
	}
	<-ended
}

func TestConnLimit(t *testing.T) {
	server := serveThrough(t, testView{front: true}, func(l net.Listener) net.Listener { return patientListener{l} })
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}()
	for range maxConns + 8 {
		c, err := net.Dial("tcp", server)
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
	}
	last := conns[len(conns)-1]
	_ = last.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := last.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a connection over the limit: %v", err)
	}
	if r := dnstest.Query(t, "udp", server, "web.", dns.TypeA, nil); len(r.Answer) != 1 {
		t.Error("UDP does not work while there are many idle TCP connections")
	}
}

func TestReversePrefix(t *testing.T) {
	tests := map[string]string{
		"10.0.1.10.in-addr.arpa":   "10.1.0.10/32",
		"1.10.in-addr.arpa":        "10.1.0.0/16",
		"010.0.1.10.in-addr.arpa":  "",
		"256.0.1.10.in-addr.arpa":  "",
		"1.1.0.1.10.in-addr.arpa":  "",
		"in-addr.arpa":             "",
		"x.in-addr.arpa":           "",
		"0.0.d.f.ip6.arpa":         "fd00::/16",
		"10.d.f.ip6.arpa":          "",
		"web":                      "",
		"1.in-addr.arpa.evil.test": "",
	}
	for name, want := range tests {
		p, ok := reversePrefix(name)
		if got := p.String(); ok != (want != "") || (ok && got != want) {
			t.Errorf("%s: %s, %v; want %q", name, got, ok, want)
		}
	}
}

func FuzzDNS(f *testing.F) {
	for _, typ := range []uint16{dns.TypeA, dns.TypePTR, dns.TypeANY} {
		b, _ := new(dns.Msg).SetQuestion("web.", typ).Pack()
		f.Add(b)
	}
	b, _ := new(dns.Msg).SetQuestion("10.0.1.10.in-addr.arpa.", dns.TypePTR).SetEdns0(4096, true).Pack()
	f.Add(b)
	s := Serve(testConfig(testView{front: true, back: true, isolated: true}))
	f.Cleanup(func() { _ = s.Close() })
	f.Fuzz(func(t *testing.T, raw []byte) {
		req, reply := s.resolve(raw)
		if req == nil {
			return
		}
		if reply == nil {
			t.Fatal("the query of an isolated task would be forwarded")
		}
		limit := udpLimit(req)
		out := s.pack(req, reply, limit)
		if out == nil {
			return
		}
		if len(out) > limit || binary.BigEndian.Uint16(out) != binary.BigEndian.Uint16(raw) || out[2]&flagQR == 0 {
			t.Errorf("%d bytes of %d, % x", len(out), limit, out)
		}
	})
}
