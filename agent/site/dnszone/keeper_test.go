package dnszone

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	shop          = "shop.example.org"
	one, two, all = "192.0.2.1", "192.0.2.2", "192.0.2.1 192.0.2.2"
)

// fakeSwarm is a store with a leader, on a clock of its own.
type fakeSwarm struct {
	*testing.T
	dns   *zonetest.Server
	store *state.Store
	term  *term
	now   time.Time
}

// newSwarm has the manager n1 and the worker n2.
func newSwarm(t *testing.T, dns *zonetest.Server, id string) *fakeSwarm {
	s := &fakeSwarm{T: t, dns: dns, store: state.New(), now: time.Unix(1e9, 0)}
	cluster := &state.Cluster{ID: id, Level: state.Level}
	cluster.Spec.Labels = map[string]string{state.LabelDNSProvider: dns.Setting("dns")}
	s.put(cluster)
	s.put(&state.Secret{ID: "s", Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: "dns"}, Data: dns.Secret}})
	s.put(&state.Service{ID: "web", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}}})
	s.put(&state.Node{ID: "n1", Spec: swarm.NodeSpec{Role: swarm.NodeRoleManager}, Status: swarm.NodeStatus{Addr: one}})
	s.put(&state.Node{ID: "n2", Status: swarm.NodeStatus{Addr: two}})
	s.node("n1", up)
	s.node("n2", up)
	s.elect()
	return s
}

func (s *fakeSwarm) propose(_ context.Context, b state.Batch) (uint64, error) {
	return s.store.Index() + 1, s.store.Apply(s.store.Index()+1, b)
}

func (s *fakeSwarm) put(o state.Object) {
	op := state.Op{Action: state.Create, Object: o, Expected: o.Head().Modified}
	if op.Expected > 0 {
		op.Action = state.Update
	}
	if _, err := s.propose(s.Context(), state.Batch{Ops: []state.Op{op}, Time: s.now}); err != nil {
		s.Fatal(err)
	}
}

func (s *fakeSwarm) elect() {
	s.term = &term{Store: s.store, Propose: s.propose, Logger: slog.New(slog.DiscardHandler)}
	s.term.Verify = func(context.Context) error { return nil }
}

func up(n *state.Node)   { n.Status.State = swarm.NodeStateReady }
func down(n *state.Node) { n.Status.State = swarm.NodeStateDown }

func labelled(value string) func(*state.Node) {
	return func(n *state.Node) { n.Spec.Labels = map[string]string{state.LabelWebAddress: value} }
}

func (s *fakeSwarm) node(id string, change func(*state.Node)) {
	n := s.store.View().Node(id).Clone()
	change(n)
	s.put(n)
}

func (s *fakeSwarm) sites(hosts ...string) {
	service := s.store.View().Service("web").Clone()
	service.Spec.Labels = map[string]string{}
	for _, host := range hosts {
		service.Spec.Labels[state.LabelWeb] += host + ":80,dns "
	}
	s.put(service)
}

func (s *fakeSwarm) pass(d time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(time.Second) {
		s.term.look(s.Context(), s.now)
	}
}

// after lets time pass, and checks the addresses of a host and its problem.
func (s *fakeSwarm) after(d time.Duration, host, addresses, problem string) {
	s.Helper()
	s.pass(d)
	if got := strings.Join(s.dns.Query(s, host, "A", "AAAA"), " "); got != addresses {
		s.Fatalf("%s has %q, want %q; %+v", host, got, addresses, s.store.View().Cluster().Records[host])
	}
	if got := s.store.View().Cluster().Records[host].Problem; !strings.Contains(got, problem) ||
		(problem == "" && got != "") {
		s.Fatalf("%s has the problem %q, want %q", host, got, problem)
	}
}

const soon = settle + time.Second

func TestFailover(t *testing.T) {
	withEach(t, func(t *testing.T, dns *zonetest.Server) {
		s := newSwarm(t, dns, "a")
		s.sites("*.example.org", "example.org")
		s.after(soon, "*.example.org", all, "")
		s.sites("*.example.org", "example.org", shop) // the wildcard answers for it already
		s.after(soon, shop, all, "")

		s.node("n2", down) // briefly, and at a change of leader
		s.after(grace-time.Second, shop, all, "")
		s.node("n2", up)
		s.elect()
		s.after(time.Minute, shop, all, "")

		for _, hold := range []time.Duration{firstHold, 2 * firstHold, 4 * firstHold} {
			s.node("n2", down)
			s.after(grace+time.Second, shop, one, "")
			s.after(0, "*.example.org", one, "")
			s.after(0, "example.org", one, "")
			s.node("n2", up)
			s.after(hold, shop, one, "")
			s.after(time.Second, shop, all, "")
		}

		s.node("n1", down)
		s.node("n2", down)
		s.after(time.Minute, shop, all, "each entry node is down")
		s.node("n1", up)
		s.after(time.Second, shop, one, "")
		s.node("n1", labelled("198.51.100.1,2001:db8::1"))
		s.after(time.Second, shop, "198.51.100.1 2001:db8::1", "")
		if got := dns.Query(t, ownerName(shop), "TXT"); len(got) != 2 || got[1] != "swarm=a address=2001:db8::1" {
			t.Errorf("the owner records are %q", got)
		}

		s.sites()
		s.after(2*keepUnused, shop, "198.51.100.1 2001:db8::1", "")
		if got := s.store.View().Cluster().Records; got != nil {
			t.Errorf("the swarm still has %v", got)
		}
		s.node("n1", labelled(one))
		s.sites(shop)
		s.after(soon, shop, one, "")
	})
}

func TestOwnership(t *testing.T) {
	withEach(t, func(t *testing.T, dns *zonetest.Server) {
		const users = "198.51.100.9"
		dns.Add(t, shop+". 3600 A "+one, shop+". 3600 A "+users, "www.example.org. CNAME example.net.")
		s := newSwarm(t, dns, "a")
		s.sites(shop, "www.example.org", "example.com", strings.Repeat(strings.Repeat("x", 58)+".", 4)+"example.org")
		s.after(soon, shop, one+" "+users, "_meshswarm.shop.example.org with the value swarm=a")
		s.after(0, "www.example.org", "example.net. example.net.", "CNAME for example.net")
		s.after(0, "example.com", "", "no zone")
		dns.Add(t, ownerName(shop)+`. TXT "swarm=a"`)
		s.after(lastRetry, shop, all, "")
		if got := dns.Answer(t, shop, "A"); got[0].Header().Ttl != 60 || got[1].Header().Ttl != 60 {
			t.Errorf("the records keep their TTL: %v", got)
		}

		dns.Add(t, shop+". 60 A "+users)
		dns.Remove(t, shop+". A "+one)
		s.after(checkEvery, shop, all+" "+users, "has not made")
		s.node("n2", down)
		s.after(grace+time.Second, shop, one+" "+users, "has not made")
		dns.Remove(t, shop+". A "+users)

		other := newSwarm(t, dns, "b")
		other.node("n1", labelled("none"))
		other.sites(shop)
		other.after(soon, shop, one, "another swarm")
		dns.Add(t, ownerName(shop)+`. TXT "swarm=b"`)
		other.after(lastRetry, shop, two, "")
		s.after(checkEvery, shop, two, "another swarm")

		drill := newSwarm(t, dns, "b")
		drill.node("n2", labelled("none"))
		drill.sites(shop)
		c := drill.store.View().Cluster().Clone()
		c.Spec.Labels[state.LabelRestored] = ""
		drill.put(c)
		drill.after(time.Minute, shop, two, "drill")
		c = drill.store.View().Cluster().Clone()
		delete(c.Spec.Labels, state.LabelRestored)
		drill.put(c)
		drill.after(time.Second, shop, one, "")
	})
}

// newShop has the site shop, with its records.
func newShop(t *testing.T, zone string) *fakeSwarm {
	s := newSwarm(t, zonetest.NewCloudflare(t, zone).Server, "a")
	s.sites(shop)
	s.after(soon, shop, all, "")
	return s
}

// TestDeposedLeader: its successor has removed a record, and its own view is old.
func TestDeposedLeader(t *testing.T) {
	s := newShop(t, "example.org")
	s.term.Verify = func(context.Context) error { return errors.New("not the leader") }
	s.dns.Remove(t, shop+". A "+one)
	s.after(checkEvery, shop, two, "not the leader")
}

// TestNewNode is up before it reports that it cannot open a port.
func TestNewNode(t *testing.T) {
	s := newShop(t, "example.org")
	s.put(&state.Node{ID: "n3", Status: swarm.NodeStatus{State: swarm.NodeStateReady, Addr: "192.0.2.3"}})
	s.after(soon, shop, all, "")
	s.node("n3", func(n *state.Node) { n.PortErrors = map[string]string{"443/tcp": "permission denied"} })
	s.after(2*firstHold, shop, all, "")
}

// TestOnlyIPv6Node has its hold like any other.
func TestOnlyIPv6Node(t *testing.T) {
	s := newShop(t, "example.org")
	s.node("n2", labelled(two+",2001:db8::2"))
	s.after(time.Second, shop, all+" 2001:db8::2", "")
	s.node("n2", down)
	s.after(grace+time.Second, shop, one, "")
	s.node("n2", up)
	s.after(firstHold, shop, one, "")
	s.after(time.Second, shop, all+" 2001:db8::2", "")
}

// TestAnotherZone: the next provider has the name in a zone further up.
func TestAnotherZone(t *testing.T) {
	withEach(t, func(t *testing.T, dns *zonetest.Server) {
		s := newShop(t, shop)
		s.dns = dns
		s.put(&state.Secret{ID: "s2", Spec: swarm.SecretSpec{
			Annotations: swarm.Annotations{Name: "next"}, Data: dns.Secret,
		}})
		c := s.store.View().Cluster().Clone()
		c.Spec.Labels[state.LabelDNSProvider] = dns.Setting("next")
		s.put(c)
		s.after(4*firstRetry, shop, all, "")
	})
}

func manyHosts(n int) (hosts []string) {
	for i := range n {
		hosts = append(hosts, fmt.Sprintf("h%d.example.org", i))
	}
	return hosts
}

func TestManyHosts(t *testing.T) {
	withEach(t, func(t *testing.T, dns *zonetest.Server) {
		s, hosts := newSwarm(t, dns, "a"), manyHosts(120)
		s.sites(hosts...)
		s.pass(soon)
		s.node("n2", down)
		s.pass(grace + time.Second)
		for _, host := range hosts {
			s.after(0, host, one, "")
		}
	})
}

func TestRequestsToCloudflare(t *testing.T) {
	api := zonetest.NewCloudflare(t, "example.org")
	s, hosts := newSwarm(t, api.Server, "a"), manyHosts(100)
	requests := func(what string, limit int, d time.Duration, addresses, problem string) {
		t.Helper()
		before := api.Requests()
		s.after(d, hosts[0], addresses, problem)
		if api.Requests()-before > limit {
			t.Errorf("%s: %d requests, want at most %d", what, api.Requests()-before, limit)
		}
	}
	s.sites(hosts...)
	requests("first records", 5, soon, all, "")
	requests("no change", 1, checkEvery, all, "")
	s.node("n2", down)
	requests("failover", 4, grace+time.Second, one, "")

	api.Fail(http.StatusBadGateway)
	s.node("n2", up)
	requests("outage", 12, 5*time.Minute, one, "Bad Gateway")
	api.Fail(0)
	requests("after the outage", 5, lastRetry, all, "")

	api.Proxy(hosts[1])
	api.Add(t, "sub.example.org. NS ns.example.net.")
	s.sites(append(hosts, "sub.example.org", shop)...)
	s.after(soon, "sub.example.org", "", "rejects the change")
	s.after(0, shop, all, "")
	s.pass(2 * lastRetry)
	s.node("n2", down)
	s.pass(grace)
	api.Fail(http.StatusBadGateway)
	s.after(time.Second, shop, all, "Bad Gateway")
	api.Fail(0)
	s.after(firstRetry, shop, one, "")
	s.after(0, hosts[1], all, "proxied")

	secret := s.store.View().Secret("s")
	wrong := &state.Secret{ID: "s2", Spec: secret.Spec}
	wrong.Spec.Data, secret = []byte(strings.Repeat("x", 40)), secret.Clone()
	secret.Spec.Name = "old"
	s.put(secret)
	s.put(wrong)
	s.after(time.Second, shop, one, "token is not accepted")
}

func addresses(text string) (out []netip.Addr) {
	for field := range strings.FieldsSeq(text) {
		out = append(out, netip.MustParseAddr(field))
	}
	return out
}

func TestEntryNodes(t *testing.T) {
	at := func(a string) func(*state.Node) { return func(n *state.Node) { n.Status.Addr = a } }
	closed := func(n *state.Node) { n.PortErrors = map[string]string{"443/tcp": "in use"} }
	cutOff := func(n *state.Node) { n.Unreached = []string{"n1"} }
	api := zonetest.NewCloudflare(t)
	for name, c := range map[string]struct {
		first, second func(*state.Node)
		need          need
		want          string
	}{
		"behind NAT":             {up, at("192.168.1.2"), need{private: true}, one},
		"shared space":           {up, at("100.64.0.2"), need{}, one},
		"the public one is down": {down, at("10.0.0.2"), need{private: true}, ""},
		"public name":            {at("10.0.0.1"), at("10.0.0.2"), need{}, ""},
		"private name":           {at("10.0.0.1"), at("10.0.0.2"), need{private: true}, "10.0.0.1 10.0.0.2"},
		"label":                  {labelled("none"), labelled("10.0.0.2, fd00::2"), need{}, "10.0.0.2 fd00::2"},
		"closed port":            {up, closed, need{https: true}, one},
		"closed port, HTTP":      {up, closed, need{}, all},
		"no way to the keys":     {up, cutOff, need{https: true}, one},
		"no need for keys":       {up, cutOff, need{}, all},
	} {
		s := newSwarm(t, api.Server, "a")
		s.node("n1", c.first)
		s.node("n2", c.second)
		if _, e := history(nil).observe(s.store.View(), c.need, s.now); !slices.Equal(e.want(nil), addresses(c.want)) {
			t.Errorf("%s: got %v, want %s", name, e.want(nil), c.want)
		}
	}
}

// TestStoredFailures: a new leader holds back a node that has failed under the last one.
func TestStoredFailures(t *testing.T) {
	now, s := time.Now(), standing{}
	failed := now.Add(-time.Minute)
	s.note(&state.Node{Down: failed, Downs: []time.Time{now.Add(-2 * holdWindow), failed, failed}}, true, true, now)
	if got := s.until.Sub(now); got != 2*firstHold {
		t.Errorf("the hold is %v", got)
	}
}

func TestSteps(t *testing.T) {
	const six = "2001:db8::1"
	for name, c := range map[string]struct{ has, nodes, serving, remove, add string }{
		"add before removing":       {one, two, two, "", two},
		"then remove":               {all, two, two, one, ""},
		"the last record":           {one, one, "", "", ""},
		"no node is left":           {one, "", "", "", ""},
		"the last A record":         {one + " " + six, one + " " + six, six, "", ""},
		"an AAAA replaces no A":     {one + " " + six, two + " " + six, two + " " + six, "", two},
		"the last AAAA record":      {one + " " + six, one + " " + six, one, six, ""},
		"no node has IPv4 any more": {one + " " + six, six, six, one, ""},
	} {
		var found []record
		for address := range strings.FieldsSeq(c.has) {
			found = append(found, record{name: shop, kind: "A", data: address},
				holdings{host: shop, swarm: "swarm=a"}.owner(address))
		}
		s := holdingsOf("a", shop, found).next(entries{all: addresses(c.nodes), serving: addresses(c.serving)})
		if !slices.Equal(addressesOf(s.remove), addresses(c.remove)) ||
			!slices.Equal(addressesOf(s.add), addresses(c.add)) {
			t.Errorf("%s: %+v", name, s)
		}
	}
	var many entries
	for i := range 20 {
		many.stable = append(many.stable, netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}))
	}
	many.serving = many.stable
	if got := many.want(many.stable[19:]); len(got) != maxAddresses || !slices.Contains(got, many.stable[19]) {
		t.Errorf("of 20 nodes: %v", got)
	}
}

// publicPart returns a message with "…" for each part that its writer has not marked as public.
func publicPart(m reason.Message) (text string) {
	for part, mark := range m.Parts() {
		if mark != reason.MarkPublic {
			part = "…"
		}
		text += part
	}
	return text
}

// TestProblemMarks: problems are stored with their table, and cause no further write, not even by a new leader.
func TestProblemMarks(t *testing.T) {
	withEach(t, func(t *testing.T, dns *zonetest.Server) {
		dns.Add(t, shop+". 3600 A 198.51.100.9", "www.example.org. CNAME example.net.")
		s := newSwarm(t, dns, "a")
		public := map[string]string{
			shop: "it has a record for … that the swarm has not made: delete it at the DNS provider, or, to hand the " +
				"name over to this swarm, add the TXT record _meshswarm.shop.example.org with the value swarm=a",
			"www.example.org": "it is a CNAME for …: delete that record at the DNS provider, or remove the option dns",
			"example.com":     ErrNoZone.Error() + ": extend the credential to its zone, or remove the option dns",
		}
		s.sites(shop, "www.example.org", "example.com")
		s.pass(soon)
		for host, want := range public {
			r := s.store.View().Cluster().Records[host]
			if got := publicPart(r.Reasons.Of(r.Problem)); got != want {
				t.Errorf("%s: got %q, want %q", host, got, want)
			}
		}

		index := s.store.Index()
		s.pass(lastRetry)
		s.elect()
		s.pass(soon)
		if got := s.store.Index(); got != index {
			t.Errorf("the leader has written %d times", got-index)
		}
	})
}
