package dnszone

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/libdns/libdns"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// withEach runs a test with each kind of provider, which has the zone example.org.
func withEach(t *testing.T, test func(*testing.T, *zonetest.Server)) {
	t.Run("Knot", func(t *testing.T) { test(t, zonetest.NewKnot(t, "example.org")) })
	t.Run("Cloudflare", func(t *testing.T) { test(t, zonetest.NewCloudflare(t, "example.org").Server) })
}

func providerOf(t *testing.T, s *zonetest.Server) *Provider {
	t.Helper()
	setting, err := state.ParseDNSProvider(s.Setting("dns"))
	if err != nil {
		t.Fatal(err)
	}
	p, err := New(setting, s.Secret)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestZone(t *testing.T) {
	withEach(t, func(t *testing.T, s *zonetest.Server) {
		s.Add(t, "www.example.org. CNAME example.org.")
		p := providerOf(t, s)
		for _, host := range []string{"example.org", "a.b.Example.org.", "*.example.org", "www.example.org"} {
			if zone, err := p.Zone(t.Context(), host); zone != "example.org." || err != nil {
				t.Errorf("%s: %q, %v", host, zone, err)
			}
		}
		for _, host := range []string{"example.com", "myexample.org", "org"} {
			if zone, err := p.Zone(t.Context(), host); !errors.Is(err, ErrNoZone) {
				t.Errorf("%s: %q, %v", host, zone, err)
			}
		}
	})
}

func TestChallengeRecords(t *testing.T) {
	withEach(t, func(t *testing.T, s *zonetest.Server) {
		const zone, name = "example.org.", "_acme-challenge.shop"
		s.Add(t, `*.example.org. TXT "mine"`, name+`.example.org. TXT "other"`)
		p, mine := providerOf(t, s), []libdns.Record{libdns.TXT{Name: name, Text: "mine"}}
		type method = func(context.Context, string, []libdns.Record) ([]libdns.Record, error)
		step := func(do method, n int, want ...string) {
			t.Helper()
			if done, err := do(t.Context(), zone, mine); len(done) != n || err != nil {
				t.Fatalf("changed %v, %v", done, err)
			}
			if got := s.Query(t, name+"."+zone, "TXT"); !slices.Equal(got, want) {
				t.Errorf("the zone has %q, want %q", got, want)
			}
			for _, name := range []string{name, name + ".example.org"} {
				if ok, err := p.Published(t.Context(), zone, name, "mine"); ok != (len(want) == 2) || err != nil {
					t.Errorf("published: %v, %v", ok, err)
				}
			}
		}
		step(p.AppendRecords, 1, "mine", "other")
		step(p.AppendRecords, 0, "mine", "other")
		step(p.DeleteRecords, 1, "other")
		step(p.DeleteRecords, 0, "other")

		// The answer of a wildcard is no record.
		mine = []libdns.Record{libdns.TXT{Name: "_new", Text: "mine"}, libdns.TXT{Name: name, Text: "other"}}
		if done, err := p.AppendRecords(t.Context(), zone, mine); len(done) != 1 || err != nil {
			t.Errorf("added %v, %v", done, err)
		}
	})
}

// TestOnlyOwnTexts: no change can match a record that the caller has not named in full.
func TestOnlyOwnTexts(t *testing.T) {
	withEach(t, func(t *testing.T, s *zonetest.Server) {
		s.Add(t, "www.example.org. A 192.0.2.1", `www.example.org. TXT "other"`)
		p := providerOf(t, s)
		for _, r := range []libdns.RR{
			{Name: "www"}, {Name: "www", Type: "TXT"}, {Name: "www", Type: "A", Data: "192.0.2.1"},
		} {
			if _, err := p.DeleteRecords(t.Context(), "example.org.", []libdns.Record{r}); err == nil {
				t.Errorf("%+v is accepted", r)
			}
		}
		if got := s.Query(t, "www.example.org", "A", "TXT"); len(got) != 2 {
			t.Errorf("the zone has %q", got)
		}
	})
}

func TestWrongCredential(t *testing.T) {
	withEach(t, func(t *testing.T, s *zonetest.Server) {
		s.Secret = []byte(strings.ReplaceAll(string(s.Secret), zonetest.Key, strings.Repeat("A", len(zonetest.Key))))
		_, err := providerOf(t, s).Zone(t.Context(), "example.org")
		if err == nil || !strings.Contains(err.Error(), "not accept") || strings.Contains(err.Error(), "AAAAAAAA") {
			t.Errorf("got %v", err)
		}
	})
}

func TestCloudflare(t *testing.T) {
	var zones []string
	for i := range 60 {
		zones = append(zones, fmt.Sprintf("z%d.example", i))
	}
	s := zonetest.NewCloudflare(t, append(zones, "example.org", "eu.example.org")...)
	s.Pending = []string{"shop.eu.example.org"}
	p, dialled := providerOf(t, s.Server), 0
	p.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		dialled++
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	zone, err := p.Zone(t.Context(), "shop.eu.example.org")
	if zone != "eu.example.org." || err != nil || dialled != 2 {
		t.Errorf("a zone on the second page: %q, %v, with %d connections", zone, err, dialled)
	}
	s.StopDNS()
	if _, err := p.Published(t.Context(), "example.org.", "_x", "x"); !errors.Is(err, ErrUnreachable) {
		t.Errorf("without port 53: %v", err)
	}
	s.Fail(http.StatusTooManyRequests)
	before := s.Requests()
	for range 3 {
		_, err := p.AppendRecords(t.Context(), "example.org.", []libdns.Record{libdns.TXT{Name: "_x", Text: "x"}})
		if err == nil || !strings.Contains(err.Error(), "rate limit") {
			t.Errorf("over the limit: %v", err)
		}
	}
	if n := s.Requests() - before; n != 1 {
		t.Errorf("%d requests during the pause", n)
	}
}

func TestTokenFormats(t *testing.T) {
	for token, want := range map[string]string{
		"cfut_" + zonetest.Key + "0a1b2c3d": "<nil>",
		"cfat_" + zonetest.Key + "0a1b2c3d": "<nil>",
		"cfk_" + zonetest.Key + "0a1b2c3d":  "Global API Key",
		strings.Repeat("a", 37):             "Global API Key",
	} {
		if _, err := newCloudflare(nil, "", token); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", token, err, want)
		}
	}
}

// TestHungHandshake: the connection ends with the request.
func TestHungHandshake(t *testing.T) {
	p, err := New(state.DNSProvider{API: "https://api.test"}, []byte(zonetest.Key))
	if err != nil {
		t.Fatal(err)
	}
	client, server := net.Pipe()
	defer server.Close()
	p.Dial = func(context.Context, string, string) (net.Conn, error) { return client, nil }
	ctx, cancel := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	defer asking.Wait()
	asking.Go(func() { _, _ = p.Zone(ctx, "example.org") })
	_ = server.SetDeadline(time.Now().Add(time.Minute))
	_, _ = server.Read(make([]byte, 1))
	cancel()
	if _, err := io.Copy(io.Discard, server); err != nil {
		t.Error(err)
	}
}

const bindKey = "key \"Swarm\" {\n\talgorithm hmac-sha512;\n\tsecret \"ab//cd+e\";\n};\n"

func TestKeyFiles(t *testing.T) {
	for file, want := range map[string]string{
		bindKey: "swarm. hmac-sha512. ab//cd+e",
		"# hmac-sha256:key:YQ==\r\nkey:\r\n  - id: key\r\n    algorithm: hmac-sha256\r\n    secret: YQ==\r\n": "key. " +
			"hmac-sha256. YQ==",
		bindKey + bindKey: "only one",
		strings.Replace(bindKey, "sha512", "md5", 1): "not supported",
		strings.Replace(bindKey, "+e", "!", 1):       "tsig-keygen",
		"ab//cd+e":                                   "tsig-keygen",
	} {
		s, err := newNameServer("", file)
		got := fmt.Sprint(err)
		if err == nil {
			got = s.key + " " + s.algorithm + " " + s.secret
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}

// FuzzCredential: no error repeats a setting or a secret.
func FuzzCredential(f *testing.F) {
	f.Add("ns.example.org:53:key", bindKey)
	f.Add("cloudflare:token", "CF_API_TOKEN="+zonetest.Key)
	f.Add(zonetest.Key, "")
	f.Fuzz(func(t *testing.T, text, secret string) {
		setting, err := state.ParseDNSProvider(text)
		if err == nil {
			setting.Secret = "name"
			_, err = New(setting, []byte(secret))
		}
		if err != nil && strings.Contains(err.Error(), zonetest.Key) {
			t.Error(err)
		}
	})
}
