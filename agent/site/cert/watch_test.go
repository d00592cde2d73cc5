package cert

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// names is a name server on loopback.
type names struct {
	addr    string
	records atomic.Pointer[[]dns.RR]
	asked   atomic.Int32
	// heard has the names for which a resolver would have cached the answer.
	heard sync.Map
}

// newNames starts a server that knows the name server of example.org.
func newNames(t *testing.T, records ...string) *names {
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n, started := &names{addr: c.LocalAddr().String()}, make(chan struct{})
	n.set(t, records...)
	server := &dns.Server{PacketConn: c, Handler: n, NotifyStartedFunc: func() { close(started) }}
	go func() { _ = server.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { _ = server.Shutdown() })
	return n
}

const nameServer = "192.0.2.53"

func (n *names) set(t *testing.T, records ...string) {
	var all []dns.RR
	for _, text := range append(records, "example.org NS ns.example.org", "ns.example.org A "+nameServer) {
		record, err := dns.NewRR(text)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, record)
	}
	n.records.Store(&all)
}

func (n *names) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	reply, q := new(dns.Msg).SetReply(query), query.Question[0]
	reply.Authoritative = true
	n.heard.Store(q.Name, true)
	for _, record := range *n.records.Load() {
		h := record.Header()
		wild := strings.HasPrefix(h.Name, "*.") && strings.HasSuffix(q.Name, h.Name[1:])
		if (h.Name == q.Name || wild) && (h.Rrtype == q.Qtype || h.Rrtype == dns.TypeCNAME) {
			record = dns.Copy(record)
			record.Header().Name, reply.Answer = q.Name, append(reply.Answer, record)
			if alias, ok := record.(*dns.CNAME); ok && q.Qtype != dns.TypeCNAME {
				n.heard.Store(alias.Target, true)
			}
		}
	}
	if q.Qtype == dns.TypeA {
		n.asked.Add(1)
	}
	_ = w.WriteMsg(reply)
}

// internet leads the leader's connections to the servers of a test, and refuses all others.
type internet struct {
	zone, cache *names
	mu          sync.Mutex
	routes      map[string]string
}

func (i *internet) route(routes map[string]string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	maps.Copy(i.routes, routes)
}

// connect restarts the leader in an internet with the zone example.org.
func (s *fakeSwarm) connect(records ...string) *internet {
	i := &internet{zone: newNames(s.T, records...), cache: newNames(s.T, records...)}
	i.routes = map[string]string{nameServer + ":53": i.zone.addr}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		i.mu.Lock()
		to, ok := i.routes[addr]
		i.mu.Unlock()
		switch {
		case ok:
		case strings.HasSuffix(addr, ":53"): // the server in resolv.conf
			to = i.cache.addr
		case strings.HasPrefix(addr, "127.0.0.1:"):
			to = addr
		}
		if to == "" {
			return nil, errors.New("unreachable")
		}
		return new(net.Dialer).DialContext(ctx, network, to)
	}
	s.stop()
	s.leader.Dial, s.leader.DialDNS, s.leader.resolver.Dial = dial, dial, dial
	s.leader.watchEvery = 50 * time.Millisecond
	s.lead()
	return i
}

// TestNameArrives: the pause ends when the name begins to lead to the swarm, and not before.
func TestNameArrives(t *testing.T) {
	t.Parallel()
	const old, moved = shop + " A 192.0.2.1", shop + " A 192.0.2.2"
	for name, c := range map[string]struct {
		records []string
		arrive  func(*fakeSwarm, *internet)
	}{
		"cached as missing, behind NAT": {nil, func(s *fakeSwarm, i *internet) { i.zone.set(s.T, moved) }},
		"an alias, under a new leader": {[]string{old}, func(s *fakeSwarm, i *internet) {
			s.stop()
			i.zone.set(s.T, shop+" CNAME entry.example.org", "entry.example.org A 192.0.2.2")
			s.lead()
		}},
		"only the resolver answers": {[]string{old}, func(s *fakeSwarm, i *internet) {
			i.route(map[string]string{nameServer + ":53": ""})
			i.cache.set(s.T, moved)
		}},
		"behind a CDN that enforces HTTPS": {[]string{old}, func(s *fakeSwarm, i *internet) {
			plain := httptest.NewServer(http.RedirectHandler("https://"+shop, http.StatusMovedPermanently))
			secure := httptest.NewTLSServer(s.plain.Config.Handler)
			s.Cleanup(plain.Close)
			s.Cleanup(secure.Close)
			i.route(map[string]string{
				"192.0.2.1:80": plain.Listener.Addr().String(), "192.0.2.1:443": secure.Listener.Addr().String(),
			})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSwarmWithCA(t, acmetest.Options{})
			i := s.connect(c.records...)
			other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprint(w, r.URL.Path)
			}))
			t.Cleanup(other.Close)
			i.route(map[string]string{"192.0.2.1:80": other.Listener.Addr().String()})
			s.ca.Point(shop)
			s.deploy(shop + ":80")
			s.await(shop, refusedTimes(2))
			asked := i.zone.asked.Load()
			polltest.Until(t, "the leader looks again", func() bool { return i.zone.asked.Load() > asked+4 })
			s.wantOrders(2)

			s.ca.Point(shop, "127.0.0.1")
			c.arrive(s, i)
			s.verify(s.keys, s.await(shop, issued), s.ca.Roots)
			s.wantOrders(3)
		})
	}
}

// TestEarlyOrders simulates two days of a name whose validations all fail.
func TestEarlyOrders(t *testing.T) {
	const usual = 13 // the orders of a name that never changes
	for name, c := range map[string]struct {
		lookup        func(look int) lookup
		early, orders int
	}{
		"unchanged":       {func(int) lookup { return lookup{"a", 1} }, 0, usual},
		"removed":         {func(n int) lookup { return lookup{addrs: "a"[min(n, 1):]} }, 0, usual},
		"always new":      {func(n int) lookup { return lookup{addrs: fmt.Sprint(n)} }, 0, usual},
		"a pool":          {func(n int) lookup { return lookup{addrs: "abcaabbcc"[n%9:][:1]} }, 0, usual},
		"moves each hour": {func(n int) lookup { return lookup{addrs: fmt.Sprint(n / 180)} }, maxGuesses, 30},
		"flaps":           {func(n int) lookup { return lookup{"a", n / 3 % 2} }, maxEarly, 30},
	} {
		a := &attempt{lookup: c.lookup(0)}
		cert, now := &state.Certificate{}, time.Now()
		cause := acme.Problem{Type: acme.ProblemTypeConnection, Resource: acme.Authorization{}}
		var seen []lookup
		orders, bucket := 0, float64(failureBurst)
		for look := range int(2 * day / watchPeriod) {
			now, bucket = now.Add(watchPeriod), min(bucket+float64(watchPeriod)/float64(failureRefill), failureBurst)
			if cert.Failure == nil || !now.Before(cert.Failure.RetryAt) {
				a.record(cert, cause, now)
				orders, bucket = orders+1, bucket-1
				if bucket < -0.001 {
					t.Fatalf("%s: order %d exceeds the CA's limit", name, orders)
				}
			}
			seen = append(seen[max(0, len(seen)+1-maxLookups):], c.lookup(look))
			judge(cert, seen, now)
		}
		if early := cert.Failure.Watch.Early; early != c.early || orders > c.orders {
			t.Errorf("%s: %d orders, %d of them early", name, orders, early)
		}
	}
}

func TestEarlyOrderRespectsTheCA(t *testing.T) {
	now := time.Now()
	f := &state.Failure{RetryAt: now.Add(2 * time.Hour), NotBefore: now.Add(time.Hour)}
	judge(&state.Certificate{Failure: f}, []lookup{{"a", 1}}, now)
	if !f.RetryAt.Equal(f.NotBefore) {
		t.Errorf("%+v", f)
	}
}

// TestNodeReturns: the CA has failed at a node that the leader finds to be down only afterwards.
func TestNodeReturns(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.connect()
	s.put(&state.Node{ID: "node2", Status: swarm.NodeStatus{State: swarm.NodeStateUnknown, Addr: "127.0.0.2"}})
	become := func(to swarm.NodeState) {
		edit(s, func(v state.View) *state.Node { return v.Node("node2") }, func(n *state.Node) { n.Status.State = to })
	}
	s.ca.Point(shop, "127.0.0.2")
	s.deploy(shop + ":80")
	s.await(shop, refusedTimes(2))
	become(swarm.NodeStateDown)
	c := s.await(shop, func(c *state.Certificate) bool { return c.Failure.Watch.Down != "" })
	const want = "the name points at 127.0.0.2, the address of node node2, which is down: start the node"
	text := publicPart(Explain(s.store.View(), c.Failure))
	if !strings.HasPrefix(text, want) || !strings.Contains(text, says) {
		t.Error(text)
	}

	s.ca.Point(shop, "127.0.0.1")
	k := NewKeyring(s.keyringConfig("node2"))
	k.SetLeader("leader")
	k.SetServing(true)
	background(t, k.Run)
	become(swarm.NodeStateReady)
	s.await(shop, issued)
	s.wantOrders(3)
}

// TestLabelledAddress: a cloud machine advertises its private address, and the CA fails at its public one.
func TestLabelledAddress(t *testing.T) {
	s := newSwarm(t)
	n := &state.Node{ID: "node2", Status: swarm.NodeStatus{State: swarm.NodeStateDown, Addr: "10.0.0.2"}}
	n.Spec.Labels = map[string]string{state.LabelWebAddress: "192.0.2.2"}
	s.put(n)
	f := &state.Failure{Watch: state.NameWatch{Down: "192.0.2.2"}}
	if text := Explain(s.store.View(), f).String(); !strings.Contains(text, "node node2, which is down") {
		t.Errorf("got %q", text)
	}
}

// TestOnlyPublicAddresses: a name's records cannot lead the leader to its own machine or network.
func TestOnlyPublicAddresses(t *testing.T) {
	s := newSwarm(t)
	s.connect(shop+" A 127.0.0.9", shop+" A 10.0.0.1", shop+" A 100.64.0.1", shop+" A 192.0.2.1",
		shop+" NS local.example.org", "local.example.org A 127.0.0.9")
	s.stop()
	var mu sync.Mutex
	var dialled []string
	routed := s.leader.Dial
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == "127.0.0.9:53" || !strings.HasSuffix(addr, ":53") {
			mu.Lock()
			defer mu.Unlock()
			dialled = append(dialled, addr)
			return nil, errors.New("unreachable")
		}
		return routed(ctx, network, addr)
	}
	s.leader.Dial, s.leader.resolver.Dial = dial, dial
	_, err := s.leader.lookUp(t.Context(), shop)
	mu.Lock()
	defer mu.Unlock()
	if err != nil || fmt.Sprint(dialled) != "[192.0.2.1:80]" {
		t.Errorf("the leader has dialled %v: %v", dialled, err)
	}
}

func FuzzAddrsIn(f *testing.F) {
	for text, want := range map[string]string{
		"192.0.2.1: Fetching http://a.example/x: Timeout during connect": "[192.0.2.1]",
		"During secondary validation: 2001:db8::1: Connection refused":   "[2001:db8::1]",
		"dial tcp 192.0.2.10:80: refused; dial tcp [2001:db8::2]:443.":   "[192.0.2.10 2001:db8::2]",
		"no valid A records found for cafe.de":                           "[]",
	} {
		f.Add(text)
		if fmt.Sprint(addrsIn(text)) != want {
			f.Errorf("%q: got %v, want %s", text, addrsIn(text), want)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, addr := range addrsIn(text) {
			if addr == (netip.Addr{}) {
				t.Errorf("%q has an invalid address", text)
			}
		}
	})
}

func TestExplainDNS(t *testing.T) {
	text := explain(acme.ProblemTypeDNS, acme.ChallengeTypeHTTP01)
	for _, want := range []string{"no public address", "cannot query", "cert=", ".internal"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in %q", want, text)
		}
	}
}
