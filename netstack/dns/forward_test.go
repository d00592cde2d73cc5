package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/netstack/dns/dnstest"
)

func isTCP(w dns.ResponseWriter) bool { _, ok := w.RemoteAddr().(*net.TCPAddr); return ok }

func TestForward(t *testing.T) {
	var edns atomic.Uint32
	up := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		if o := m.IsEdns0(); o != nil {
			edns.Store(uint32(o.UDPSize()))
		}
		switch m.Question[0].Name {
		case "example.test.", "single.":
			dnstest.Reply(w, m, m.Question[0].Name+" 60 IN A 203.0.113.5")
		case "long.test.":
			r := new(dns.Msg)
			r.SetReply(m)
			if !isTCP(w) {
				r.Truncated = true
				_ = w.WriteMsg(r)
				return
			}
			var rrs []string
			for i := range 60 {
				rrs = append(rrs, fmt.Sprintf("long.test. 60 IN A 203.0.113.%d", i))
			}
			dnstest.Reply(w, m, rrs...)
		default:
			r := new(dns.Msg)
			_ = w.WriteMsg(r.SetRcode(m, dns.RcodeNameError))
		}
	})
	server := serve(t, testView{front: true, upstream: []netip.AddrPort{up}})
	query := func(network, name string, typ uint16, change func(*dns.Msg)) *dns.Msg {
		t.Helper()
		return dnstest.Query(t, network, server, name, typ, change)
	}
	want := []string{"60 A 203.0.113.5"}
	if got := dnstest.Answers(query("udp", "example.test.", dns.TypeA, nil)); !cmp.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	if got := dnstest.Answers(query("tcp", "single.", dns.TypeA, nil)); !cmp.Equal(got, want) {
		t.Errorf("single label over TCP: %v", got)
	}
	if r := query("udp", "nobody.test.", dns.TypeA, nil); r.Rcode != dns.RcodeNameError {
		t.Errorf("unknown everywhere: %s", dns.RcodeToString[r.Rcode])
	}
	if r := query("udp", "long.test.", dns.TypeA, nil); !r.Truncated || len(r.Answer) == 60 {
		t.Errorf("long reply in 512 bytes: truncated %v, %d records", r.Truncated, len(r.Answer))
	}
	if r := query("tcp", "long.test.", dns.TypeA, nil); len(r.Answer) != 60 {
		t.Errorf("long reply over TCP: %d records", len(r.Answer))
	}
	r := query("udp", "long.test.", dns.TypeA, func(m *dns.Msg) { m.SetEdns0(1400, true) })
	if len(r.Answer) != 60 || edns.Load() != 1400 {
		t.Errorf("EDNS: %d records, the name server saw size %d", len(r.Answer), edns.Load())
	}
	if r := query("udp", "77.113.0.203.in-addr.arpa.", dns.TypePTR, nil); r.Rcode != dns.RcodeNameError {
		t.Errorf("reverse query for an address outside: %s", dns.RcodeToString[r.Rcode])
	}
}

func TestFailingUpstreams(t *testing.T) {
	t.Parallel()
	fails := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		_ = w.WriteMsg(new(dns.Msg).SetRcode(m, dns.RcodeServerFailure))
	})
	works := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		dnstest.Reply(w, m, m.Question[0].Name+" 60 IN A 203.0.113.5")
	})
	silent := dnstest.NewServer(t, func(dns.ResponseWriter, *dns.Msg) {})
	tests := []struct {
		name    string
		servers []netip.AddrPort
		rcode   int
	}{
		{"second works", []netip.AddrPort{fails, works}, 0},
		{"first is silent", []netip.AddrPort{silent, works}, 0},
		{"first is closed", []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:1"), works}, 0},
		{"all fail", []netip.AddrPort{fails, fails}, dns.RcodeServerFailure},
		{"all silent", []netip.AddrPort{silent}, dns.RcodeServerFailure},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			server := serve(t, testView{front: true, upstream: tt.servers})
			if r := dnstest.Query(t, "udp", server, "example.test.", dns.TypeA, nil); r.Rcode != tt.rcode {
				t.Errorf("rcode %s", dns.RcodeToString[r.Rcode])
			}
		})
	}
}

// Forged replies, with a wrong ID or another question, are ignored.
func TestForgedReplies(t *testing.T) {
	up := dnstest.NewServer(t, func(w dns.ResponseWriter, m *dns.Msg) {
		forged := m.Copy()
		forged.Id++
		dnstest.Reply(w, forged, "example.test. 60 IN A 203.0.113.66")
		other := m.Copy()
		other.Question[0].Name = "other.test."
		dnstest.Reply(w, other, "other.test. 60 IN A 203.0.113.66")
		dnstest.Reply(w, m, "example.test. 60 IN A 203.0.113.5")
	})
	server := serve(t, testView{front: true, upstream: []netip.AddrPort{up}})
	got := dnstest.Answers(dnstest.Query(t, "udp", server, "example.test.", dns.TypeA, nil))
	if !cmp.Equal(got, []string{"60 A 203.0.113.5"}) {
		t.Errorf("got %v", got)
	}
}

// The same query of many clients is sent once.
func TestForwardDeduplicates(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		release := make(chan struct{})
		gone := errors.New("gone")
		f := NewForwarder(func(context.Context, string, netip.AddrPort) (net.Conn, error) {
			dials.Add(1)
			<-release
			return nil, gone
		})
		var wg sync.WaitGroup
		for id := range uint16(20) {
			wg.Go(func() {
				m := new(dns.Msg).SetQuestion("example.test.", dns.TypeA)
				m.Id = id
				raw, err := m.Pack()
				if err != nil {
					t.Error(err)
				}
				up := Upstream{Servers: []netip.AddrPort{netip.MustParseAddrPort("203.0.113.53:53")}}
				if _, err := f.forward(t.Context(), up, raw, m); !errors.Is(err, gone) {
					t.Errorf("forward returned %v", err)
				}
			})
		}
		synctest.Wait() // until all wait for the reply
		if n := dials.Load(); n != 1 {
			t.Errorf("%d dials", n)
		}
		close(release)
		wg.Wait()
	})
}

// The reply to the first attempt counts until the whole time is over.
func TestSlowUpstream(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var servers sync.WaitGroup
		defer servers.Wait()
		f := NewForwarder(func(context.Context, string, netip.AddrPort) (net.Conn, error) {
			near, far := net.Pipe()
			servers.Go(func() {
				msg := make([]byte, maxQuery)
				n, _ := far.Read(msg)
				msg[2] |= flagQR
				<-time.After(3500 * time.Millisecond)
				_, _ = far.Write(msg[:n])
			})
			return near, nil
		})
		m := new(dns.Msg).SetQuestion("example.test.", dns.TypeA)
		raw, _ := m.Pack()
		for n := 1; n <= maxServers; n++ {
			if _, err := f.forward(t.Context(), Upstream{Servers: make([]netip.AddrPort, n)}, raw, m); err != nil {
				t.Errorf("%d servers: %v", n, err)
			}
		}
	})
}

// ownServer is a client's own way to its name servers.
type ownServer struct {
	err     error
	release chan struct{}
}

func (s *ownServer) Dial(context.Context, string, netip.AddrPort) (net.Conn, error) {
	<-s.release
	return nil, s.err
}

// One address is another server in each client's namespace, so their queries are not merged.
func TestForwardVia(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		f, release := NewForwarder(nil), make(chan struct{})
		m := new(dns.Msg).SetQuestion("db.", dns.TypeA)
		raw, err := m.Pack()
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for i := range 2 {
			wg.Go(func() {
				own := &ownServer{fmt.Errorf("server %d", i), release}
				up := Upstream{Servers: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.11:53")}, Via: own}
				if _, err := f.forward(t.Context(), up, raw, m); !errors.Is(err, own.err) {
					t.Errorf("client %d got %v", i, err)
				}
			})
		}
		synctest.Wait()
		close(release)
		wg.Wait()
	})
}
