package site

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

func TestRoutes(t *testing.T) {
	n := newNode(t)
	n.sites("shop", "shop.test:80 www.shop.test,redirect=shop.test "+
		"old.test/a,redirect=else.test,strip plain.test:80,http")
	n.sites("api", "shop.test/api:80 shop.test/api/v2:80,strip only.test/pub:80")
	n.sites("idle", "idle.test:80")
	n.task("shop", "s", says("shop"))
	n.task("api", "a", says("api"))
	for url, want := range map[string]string{
		"https://shop.test/":                  "200 shop /",
		"https://SHOP.test.:8443/x?a=1;b=%zz": "200 shop /x?a=1;b=%zz",
		"https://shop.test/api":               "200 api /api",
		"https://shop.test/api/x":             "200 api /api/x",
		"https://shop.test/apis":              "200 shop /apis",
		"https://shop.test/api/v2":            "200 api /",
		"https://shop.test/api/v2/a%2Fb?q":    "200 api /a%2Fb?q",
		"http://plain.test/a/../b":            "200 shop /a/../b",
		"https://shop.test/a..b/..c":          "200 shop /a..b/..c",
		"https://shop.test/x%2Fy/../api":      "400 400 Bad Request",
		"https://shop.test/x%5Cy/../api":      "400 400 Bad Request",
		"https://shop.test/x/../api//../y":    "400 400 Bad Request",
		"https://shop.test/x/..;/api":         "400 400 Bad Request",
		"https://shop.test/api/v2%2Fa":        "200 api /a",
		"https://old.test/a%2F@other.test":    "308 https://else.test/@other.test",
		"https://shop.test/x/../api":          "400 400 Bad Request",
		"https://shop.test//api":              "400 400 Bad Request",
		"https://shop.test/%61pi":             "200 api /%61pi",
		"https://only.test/pub/%2e%2e/x":      "400 400 Bad Request",
		"https://only.test/":                  "404 404 Not Found",
		"https://other.test/":                 "404 404 Not Found",
		"https://idle.test/":                  "503 503 Service Unavailable",
		"http://plain.test/":                  "200 shop /",
		"http://shop.test/a?b":                "308 https://shop.test/a?b",
		"http://shop.test:8080//else.test":    "308 https://shop.test:8443//else.test",
		"http://www.shop.test/a":              "308 https://shop.test/a",
		"https://www.shop.test:9443/a":        "308 https://shop.test:9443/a",
		"https://old.test:8443/a/b":           "308 https://else.test/b",

		"http://shop.test/.well-known/acme-challenge/known":  "200 shop.test known",
		"http://plain.test/.well-known/acme-challenge/other": "200 shop /.well-known/acme-challenge/other",
	} {
		n.want(want, url)
	}
	// Tasks and redirects would build links with it.
	c := n.raw(1, "GET / HTTP/1.1\r\nHost: plain.test:1.else.test\r\n\r\n")
	if got := status(c); got != http.StatusBadRequest {
		t.Errorf("a name in place of the port gets %d", got)
	}
}

func TestKeys(t *testing.T) {
	n := newNode(t)
	c, err := tls.Dial("tcp", n.https, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{acmeProtocol}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if got := c.ConnectionState().NegotiatedProtocol; got != acmeProtocol {
		t.Errorf("the protocol is %q", got)
	}
	n.mu.Lock()
	n.passing = true
	n.mu.Unlock()
	plain, err := net.Dial("tcp", n.https)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	if got, _ := io.ReadAll(plain); string(got) != "passed on" {
		t.Errorf("a node without keys answers %q", got)
	}
}

func headers(names ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		for _, name := range names {
			fmt.Fprint(w, strings.Join(r.Header[name], "+"), "|")
		}
	}
}

// TestForwardedHeaders: only a trusted proxy can say who the client is.
func TestForwardedHeaders(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test/p:80,strip")
	n.task("s", "t", headers("X-Forwarded-For", "X-Real-Ip", "X-Forwarded-Proto", "X-Forwarded-Host",
		"X-Forwarded-Port", "X-Forwarded-Prefix", "X-Forwarded-User", "X_forwarded_for", "Forwarded",
		"Proxy", "Upgrade"))
	claims := []string{
		"X-Forwarded-For", "192.0.2.1, 192.0.2.2", "X-Forwarded-For", "10.1.1.1", "X-Real-Ip", "192.0.2.9",
		"X-Forwarded-Proto", "https", "X-Forwarded-Host", "b.test", "X-Forwarded-Port", "1", "X-Forwarded-User", "root",
		"X_forwarded_for", "192.0.2.9", "Forwarded", "for=192.0.2.9", "Proxy", "x", "Connection", "Upgrade",
		"Upgrade", "h2c",
	}
	n.want("200 127.0.0.1|127.0.0.1|https|a.test:8443|8443|/p||||||", "https://a.test:8443/p", claims...)
	n.want("200 127.0.0.1|127.0.0.1|https|a.test|443|/p||||||", "https://a.test/p", "Connection", "X-Forwarded-For")
	n.want("308 https://a.test/p", "http://a.test/p", claims...)

	n.sites("s", "a.test/p:80,strip", func(w *state.AssignedWeb) {
		w.Settings.TrustedProxies = []netip.Prefix{
			netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("10.0.0.0/8"),
		}
	})
	n.want("200 192.0.2.1, 192.0.2.2, 10.1.1.1, 127.0.0.1|192.0.2.2|https|b.test|1|/p|root|||||", "http://a.test/p",
		claims...)
	n.want("308 https://a.test/p", "http://a.test/p")
}

func TestBasicAuth(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("right"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	users, err := sitespec.ParseUsers([]byte("ada:" + strings.Replace(string(hash), "$2a$", "$2y$", 1)))
	if err != nil {
		t.Fatal(err)
	}
	n := newNode(t)
	n.sites("s", "a.test:80,auth=users lost.test:80,auth=missing", func(w *state.AssignedWeb) {
		w.Users = map[string]map[string]string{"users": users}
	})
	n.task("s", "t", headers("X-Forwarded-User", "Authorization"))
	as := func(login string) []string {
		return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(login))}
	}
	const refused = "401 401 Unauthorized"
	for range 2 { // the second time the right password is known
		n.want(refused, "https://a.test/")
		n.want(refused, "https://a.test/", as("ada:wrong")...)
		n.want(refused, "https://a.test/", as("bob:right")...)
		n.want(refused, "https://lost.test/", as("ada:right")...)
		n.want("200 ada||", "https://a.test/", as("ada:right")...)
	}
	n.want("308 https://a.test/", "http://a.test/") // nobody is asked for a password in the clear

	n.logins.turn <- struct{}{} // somebody guesses
	n.want("200 ada||", "https://a.test/", as("ada:right")...)
}

func TestCountsAndLog(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80,log b.test:80 unused.test:80")
	n.want("503 503 Service Unavailable", "https://a.test/")
	n.task("s", "t", says("s"))
	n.want("200 s /x%0Ay?token=hidden", "https://a.test/x%0Ay?token=hidden")
	n.want("200 s /", "https://b.test/")
	polltest.Within(t, patience, "the handlers have ended", func() bool { return n.handlers.Load() == 0 })
	got := map[string]string{}
	for _, c := range n.Counts() {
		got[c.Route] = fmt.Sprint(c.Requests(), c.Errors, c.Latency > 0)
	}
	if want := "map[a.test:2 1 true b.test:1 0 true]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	log := n.log.String()
	if strings.Count(log, "\n") != 2 || strings.Contains(log, "hidden") ||
		!strings.Contains(log, `err="no task serves"`) ||
		!strings.Contains(log, "site=a.test addr=127.0.0.1 method=GET path=/x%0Ay status=200") {
		t.Errorf("the log is\n%s", log)
	}
}

// TestMemoryOfSites: a site that has no requests costs about a kilobyte.
func TestMemoryOfSites(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	s, before := New(Config{}), heap()
	a := state.Assignments{Services: map[string]state.AssignedService{}, Endpoints: map[string]state.Endpoint{}}
	for i := range 1000 {
		id := fmt.Sprint("site", i)
		a.Services[id] = state.AssignedService{Web: &state.AssignedWeb{Sites: []sitespec.Site{{Host: id, Port: 80}}}}
		a.Endpoints[id] = state.Endpoint{
			TaskID: id, ServiceID: id, State: state.EndpointServing, WebAddr: netip.MustParseAddr("10.0.0.1"),
		}
	}
	s.Assign(a)
	if grown := heap() - before; grown > 2<<20 || len(s.routes.Load().tasks) != 1000 {
		t.Errorf("1,000 sites take %d KiB", grown>>10)
	}
}

// BenchmarkRequest is for profiles: client, Server and task are in this process.
func BenchmarkRequest(b *testing.B) {
	n := newNode(b)
	n.sites("s", "a.test:80")
	n.task("s", "t", says("s"))
	b.ReportAllocs()
	b.SetParallelism(16)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			n.want("200 s /", "https://a.test/")
		}
	})
}
