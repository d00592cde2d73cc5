package cert

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/agent/site/dnszone"
	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
	"github.com/meshswarm/meshswarm/state"
)

const (
	wildcard     = "*." + shop
	shopRecord   = "_acme-challenge." + shop
	wrongKey     = "VGhpcyBpcyBub3QgdGhlIHJpZ2h0IGtleS4uLi4u"
	anotherValue = shopRecord + ". 60 TXT another"
)

// withProviders runs a test for each kind of provider, with the zones example.org and example.net.
func withProviders(t *testing.T, test func(*testing.T, *zonetest.Server)) {
	t.Parallel()
	t.Run("Knot", func(t *testing.T) {
		t.Parallel()
		test(t, zonetest.NewKnot(t, "example.org", "example.net"))
	})
	t.Run("Cloudflare", func(t *testing.T) {
		t.Parallel()
		test(t, zonetest.NewCloudflare(t, "example.org", "example.net").Server)
	})
}

// newSwarmWithZones has a CA and a DNS credential. The leader's own lookups find the given records.
func newSwarmWithZones(t *testing.T, zones *zonetest.Server, records ...string) *fakeSwarm {
	s := newSwarmWithCA(t, acmetest.Options{Zones: zones.Addr})
	s.connect(records...)
	s.secret("dns", zones.Secret)
	s.label(state.LabelDNSProvider, zones.Setting("dns"))
	return s
}

func cleaned(c *state.Certificate) bool { return issued(c) && c.Record == nil }

func (s *fakeSwarm) wantTexts(zones *zonetest.Server, name string, want ...string) {
	s.Helper()
	if got := zones.Query(s, name, "TXT"); !slices.Equal(got, want) {
		s.Errorf("%s has %q, want %q", name, got, want)
	}
}

// TestWildcard: a name without an address and its wildcard share a record name, with each other and with a third party.
func TestWildcard(t *testing.T) {
	withProviders(t, func(t *testing.T, zones *zonetest.Server) {
		zones.Add(t, anotherValue)
		s := newSwarmWithZones(t, zones)
		s.ca.Point(shop)
		arrived := s.ca.Stall(acmetest.PathChallenge, false)
		s.deploy(shop + ":80")
		<-arrived
		value := s.store.View().Certificate(shop).Record.Value
		s.deploy(shop + ":80 " + wildcard + ":80")
		s.verify(s.keys, s.await(wildcard, cleaned), s.ca.Roots)
		s.wantTexts(zones, shopRecord, slices.Sorted(slices.Values([]string{"another", value}))...)

		s.stop()
		s.lead()
		s.verify(s.keys, s.await(shop, cleaned), s.ca.Roots)
		s.wantTexts(zones, shopRecord, "another")
		s.wantOrders(2)
	})
}

// TestRecordIsRemoved by the next leader: after the order, or after its site.
func TestRecordIsRemoved(t *testing.T) {
	t.Parallel()
	for _, at := range []string{acmetest.PathChallenge, acmetest.PathCertificate} {
		for _, sites := range []string{wildcard + ":80", ""} {
			t.Run(strings.Trim(at, "/")+" "+sites, func(t *testing.T) {
				t.Parallel()
				zones := zonetest.NewCloudflare(t, "example.org").Server
				s := newSwarmWithZones(t, zones)
				arrived := s.ca.Stall(at, true)
				s.deploy(wildcard + ":80")
				<-arrived
				s.stop()
				s.deploy(sites)
				s.lead()
				s.await(wildcard, func(c *state.Certificate) bool {
					return c.Record == nil && (sites == "" || issued(c))
				})
				s.wantTexts(zones, shopRecord)
				s.wantOrders(1)
			})
		}
	}
}

// TestWrongCredential stops only the wildcard, and the right one ends its pause.
func TestWrongCredential(t *testing.T) {
	withProviders(t, func(t *testing.T, zones *zonetest.Server) {
		s := newSwarmWithZones(t, zones)
		s.secret("dns", []byte(strings.ReplaceAll(string(zones.Secret), zonetest.Key, wrongKey)))
		s.deploy(shop + ":80 " + wildcard + ":80")
		s.await(shop, issued)
		text := s.await(wildcard, refusedTimes(2)).Failure.Text
		if !strings.HasPrefix(text, "DNS-01 has failed") || !strings.Contains(text, "it needs the") ||
			strings.Contains(text, wrongKey) {
			t.Error(text)
		}
		s.wantOrders(3)
		s.secret("dns", zones.Secret)
		s.await(wildcard, cleaned)
	})
}

func TestChoiceOfChallenge(t *testing.T) {
	t.Parallel()
	const foreign = "shop.example.com"
	for name, c := range map[string]struct {
		host, addr string
		arrives    bool // the CA reaches the swarm at the name
		want       string
		orders     int
	}{
		"public address":  {shop, "192.0.2.1", true, acme.ChallengeTypeHTTP01, 1},
		"private address": {shop, "10.0.0.1", false, acme.ChallengeTypeDNS01, 1},
		"elsewhere":       {shop, "192.0.2.1", false, acme.ChallengeTypeDNS01, 2},
		"another zone":    {foreign, "10.0.0.1", true, acme.ChallengeTypeHTTP01, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSwarmWithZones(t, zonetest.NewCloudflare(t, "example.org").Server, c.host+" A "+c.addr)
			s.ca.Point(c.host)
			if c.arrives {
				s.ca.Point(c.host, "127.0.0.1")
			}
			s.deploy(c.host + ":80")
			if got := s.await(c.host, cleaned).Challenge; got != c.want {
				t.Errorf("it has used %s", got)
			}
			s.wantOrders(c.orders)
		})
	}
}

// TestZoneIsNotPublic: the CA does not see the provider's records, and HTTP-01 follows.
func TestZoneIsNotPublic(t *testing.T) {
	t.Parallel()
	zones := zonetest.NewCloudflare(t, "example.org").Server
	s := newSwarmWithZones(t, zonetest.NewCloudflare(t, "example.org").Server)
	s.label(state.LabelDNSProvider, zones.Setting("dns"))
	s.deploy(shop + ":80 " + wildcard + ":80")
	s.await(shop, cleaned)
	c := s.await(wildcard, func(c *state.Certificate) bool { return refusedTimes(2)(c) && c.Record == nil })
	if !strings.HasPrefix(c.Failure.Text, "the CA does not find the TXT record") {
		t.Error(c.Failure.Text)
	}
	s.wantTexts(zones, shopRecord)
}

func TestChallengeAlias(t *testing.T) {
	withProviders(t, func(t *testing.T, zones *zonetest.Server) {
		records := []string{
			shopRecord + ". 60 CNAME _shop.example.net.",
			"_acme-challenge.label.example.org. 60 CNAME d420c923.example.net.",
			"d420c923.example.net. 60 TXT another",
			"d420c923.example.net. 60 A 192.0.2.1",
			"_acme-challenge.apex.example.org. 60 CNAME example.net.",
			"_acme-challenge.lost.example.org. 60 CNAME _shop.example.com.",
			"*.wild.example.org. 60 CNAME entry.example.com.",
		}
		zones.Add(t, records...)
		s := newSwarmWithZones(t, zones, records...)
		s.deploy(wildcard + ":80 *.label.example.org:80 *.apex.example.org:80 *.lost.example.org:80 " +
			"*.wild.example.org:80")
		for _, host := range []string{wildcard, "*.label.example.org", "*.apex.example.org", "*.wild.example.org"} {
			s.await(host, cleaned)
		}
		s.wantTexts(zones, "_shop.example.net")
		s.wantTexts(zones, "example.net")
		got := zones.Query(t, "d420c923.example.net", "A", "TXT")
		if !slices.Equal(got, []string{"192.0.2.1", "another"}) {
			t.Errorf("the target has %q", got)
		}
		text := s.await("*.lost.example.org", failed).Failure.Text
		if !strings.Contains(text, "is a CNAME for _shop.example.com: remove it") {
			t.Error(text)
		}
	})
}

// TestLocate: the node's resolver, which the CA may share, must not learn that the record's name does not exist.
func TestLocate(t *testing.T) {
	t.Parallel()
	const target = "d420c923.example.net"
	alias := []string{shopRecord + " CNAME " + target}
	both, other := []string{"example.org", "example.net"}, []string{"example.net"}
	for name, c := range map[string]struct {
		zones            []string // of the provider
		provider, public []string // records
		want             string
	}{
		"no alias":                     {both, nil, nil, shopRecord},
		"an alias at the provider":     {both, alias, alias, target},
		"an alias elsewhere":           {other, nil, alias, target},
		"an alias in a subzone":        {both, []string{shop + " NS ns.example.com"}, alias, target},
		"a wildcard's alias elsewhere": {other, nil, []string{"*." + shop + " CNAME " + target}, ""},
	} {
		for _, closed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, port 53 closed: %v", name, closed), func(t *testing.T) {
				t.Parallel()
				provider, s := zonetest.NewCloudflare(t, c.zones...), newSwarm(t)
				provider.Add(t, c.provider...)
				internet := s.connect(c.public...)
				if closed {
					internet.route(map[string]string{nameServer + ":53": ""})
				}
				s.secret("dns", provider.Secret)
				s.label(state.LabelDNSProvider, provider.Setting("dns"))
				a := &attempt{Leader: s.leader, host: shop}
				a.zones.Provider, a.zones.err = dnszone.Open(s.store.View())
				got := ""
				r, err := a.locate(t.Context(), shopRecord)
				if err == nil {
					got = r.Name + "." + strings.TrimSuffix(r.Zone, ".")
				}
				if got != c.want {
					t.Fatalf("got %q, %v, want %q", got, err, c.want)
				}
				if _, heard := internet.cache.heard.Load(got + "."); heard {
					t.Errorf("the resolver was asked about %s", got)
				}
			})
		}
	}
}

// TestLookupSparesResolver: a host's address record may be created a moment after the leader has looked for it.
func TestLookupSparesResolver(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	internet := s.connect("example.org A 192.0.2.1")
	for host, want := range map[string]int{shop: 0, "example.org": 1} {
		if _, addrs, err := s.leader.resolver.Lookup(t.Context(), host); len(addrs) != want || err != nil {
			t.Errorf("%s has %v, %v", host, addrs, err)
		}
	}
	if _, heard := internet.cache.heard.Load(shop + "."); heard {
		t.Error("the resolver was asked about the host")
	}
}

// TestSlowZone: a secondary server lacks the records, so these orders wait. They keep no other host waiting.
func TestSlowZone(t *testing.T) {
	t.Parallel()
	zones := zonetest.NewCloudflare(t, "example.org")
	zones.Secondaries = []string{zonetest.NewCloudflare(t, "example.org").Addr}
	s, sites := newSwarmWithZones(t, zones.Server, shop+" A 192.0.2.1"), ""
	for i := range maxOrders {
		sites += fmt.Sprintf("*.n%d.example.org:80 ", i)
	}
	s.deploy(sites + shop + ":80")
	s.await(shop, issued)
	if f := s.store.View().Certificate("*.n0.example.org").Failure; f != nil {
		t.Errorf("%+v", f)
	}
	s.stop()
	s.leader.propagation = 0
	s.lead()
	if f := s.await("*.n0.example.org", failed).Failure; !strings.Contains(f.Text, "not all name servers") {
		t.Errorf("%+v", f)
	}
}

// TestClosedPort53: the leader cannot ask the name servers, which the CA can.
func TestClosedPort53(t *testing.T) {
	t.Parallel()
	zones := zonetest.NewCloudflare(t, "example.org")
	zones.StopDNS()
	s := newSwarmWithZones(t, zones.Server)
	s.stop()
	s.leader.propagation = time.Second
	s.lead()
	arrived := s.ca.Stall(acmetest.PathChallenge, false)
	s.deploy(wildcard + ":80")
	select {
	case <-arrived:
	case <-time.After(time.Minute):
		t.Error("the CA is not asked")
	}
}

// TestRemovalIsRepeated, and a certificate does not wait for it.
func TestRemovalIsRepeated(t *testing.T) {
	t.Parallel()
	zones := zonetest.NewCloudflare(t, "example.org")
	s := newSwarmWithZones(t, zones.Server)
	s.ca.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasPrefix(r.URL.Path, acmetest.PathCertificate) {
			zones.Fail(http.StatusInternalServerError)
		}
		return false
	})
	s.deploy(wildcard + ":80")
	s.await(wildcard, func(c *state.Certificate) bool { return issued(c) && c.Record != nil && c.Record.Failures == 1 })
	zones.Fail(0)
	s.editCertificate(wildcard, func(c *state.Certificate) { c.Record.RetryAt = time.Now() })
	s.await(wildcard, cleaned)
	s.wantTexts(zones.Server, shopRecord)
}

// TestWildcardsWithoutCredential: private and own ones work, and a public one is refused.
func TestWildcardsWithoutCredential(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	other, _ := authorityAt(nil, "other", time.Now())
	chain, key, _ := sign(other, &state.Certificate{Host: wildcard}, time.Now())
	s.secret("own", chain, key)
	s.deploy("*.apps.internal:80 " + wildcard + ":80,cert=own *.old.alt:80")
	s.await(wildcard, issued)
	leaf, roots := leafOf(s.await("*.apps.internal", issued).Chain), x509.NewCertPool()
	roots.AppendCertsFromPEM(s.store.View().Cluster().SiteAuthority.Cert)
	if _, err := leaf.Verify(x509.VerifyOptions{DNSName: "wiki.apps.internal", Roots: roots}); err != nil {
		t.Error(err)
	}
	if f := s.await("*.old.alt", failed).Failure; f.Text != textNoCredential {
		t.Errorf("%+v", f)
	}
	for text, want := range map[string]string{
		"*.new.alt:80": textNoCredential, "*.internal:80": "use *.apps.internal", "*.new.alt:80,http": "<nil>",
		"*.new.alt:80,cert=own": "<nil>", wildcard + "/api:80": "<nil>", "*.new.test:80": "<nil>",
	} {
		service := &state.Service{ID: "new"}
		service.Spec.Labels = map[string]string{state.LabelWeb: text}
		if err := CheckWildcard(s.store.View(), service, service.Sites()[0]); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	web := s.store.View().Service("web")
	if err := CheckWildcard(s.store.View(), web, web.Sites()[2]); err != nil {
		t.Errorf("a site that exists blocks updates: %v", err)
	}
}
