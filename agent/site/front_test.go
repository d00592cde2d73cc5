package site

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func (n *node) Available() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.keyless
}

func (n *node) answers(other netip.Addr) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !slices.Contains(n.lost, other)
}

func (n *node) lose(keys bool, others ...netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.keyless, n.lost = keys, others
}

func (n *node) logLines(text string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Count(n.log.String(), text)
}

// trustsLocalhost trusts 127.0.0.1, and 10.0.0.0/8 as a CDN.
func trustsLocalhost(w *state.AssignedWeb) {
	w.Settings.TrustedProxies = []netip.Prefix{
		netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("10.0.0.0/8"),
	}
}

func TestHealth(t *testing.T) {
	n := newNode(t)
	b, c := netip.MustParseAddr("10.1.0.2"), netip.MustParseAddr("10.1.0.3")
	n.a.Nodes = map[string]state.AssignedNode{
		"b": {Mesh: state.MeshIdentity{Addr: b}}, "c": {Mesh: state.MeshIdentity{Addr: c}},
	}
	run := func(service, node string) {
		n.a.Endpoints[service] = state.Endpoint{
			TaskID: service, ServiceID: service, NodeID: node, WebAddr: b, State: state.EndpointServing,
		}
		n.Assign(n.a)
	}
	check := func(when string, healthy ...string) {
		t.Helper()
		for _, host := range []string{"192.0.2.1", "x.b.test", "c.test", "broken.test", "www.test"} {
			want := "503 503 Service Unavailable"
			if slices.Contains(healthy, host) {
				want = "200 200 OK"
			}
			for _, scheme := range []string{"http://", "https://"} {
				if got := n.do("GET", scheme+host+healthPath, nil); got != want {
					t.Errorf("%s: %s%s answers %q", when, scheme, host, got)
				}
			}
		}
	}
	all := []string{"192.0.2.1", "x.b.test", "c.test", "broken.test", "www.test"}
	check("no sites")
	n.sites("b", "*.b.test:80,auth=users,log www.test,redirect=c.test")
	n.sites("c", "c.test:80,http")
	n.sites("broken", "broken.test:80")
	check("no tasks", all...)
	n.lose(false, b, c)
	check("no tasks, and alone", "www.test")
	run("b", "b")
	run("c", "c")
	check("cut off", "www.test")
	n.lose(false, b)
	check("one node is lost", "192.0.2.1", "c.test", "broken.test", "www.test")
	n.lose(true)
	check("no keys", "c.test")
	n.lose(false, b, c)
	run("b", "self")
	check("alone with a task", "192.0.2.1", "x.b.test", "www.test")
	if got := status(n.raw(1, "OPTIONS "+healthPath+" HTTP/1.0\r\n\r\n")); got != http.StatusOK {
		t.Errorf("without a host: %d", got)
	}
	n.lose(false)
	n.Retire()
	check("retired")
	if len(n.Counts()) > 0 || n.logLines("request") > 0 {
		t.Error("checks count as requests of a site")
	}
}

func TestDefaultCertificate(t *testing.T) {
	n := newNode(t)
	check := func(want map[string]string) {
		t.Helper()
		for name, want := range want {
			got := "none"
			if c, err := tls.Dial("tcp", n.https, &tls.Config{ServerName: name, InsecureSkipVerify: true}); err == nil {
				leaf := c.ConnectionState().PeerCertificates[0]
				got = leaf.Subject.CommonName
				if bytes.Equal(leaf.Raw, n.cert.Certificate[0]) {
					got = "real"
				}
				c.Close()
			}
			if got != want {
				t.Errorf("%q gets %q, want %q", name, got, want)
			}
		}
	}
	const sites, temp = " new.test:80 *.new.test:80 plain.test:80,http", "temporary certificate"
	n.sites("s", "certified.test:80"+sites)
	check(map[string]string{
		"certified.test": "real", "": temp, "new.test": temp, "a.new.test": temp, "else.test": temp,
		"plain.test": "none",
	})
	n.want("200 new.test known", "https://new.test"+challengePath+"known")
	n.sites("s", "certified.test:80,default"+sites)
	check(map[string]string{"": "real", "new.test": "real", "else.test": "real", "plain.test": "none"})
	n.sites("s", "first.test:80,default"+sites)
	check(map[string]string{"": temp})
}

func TestDefaultAndWildcardRoutes(t *testing.T) {
	n := newNode(t)
	const others = " *.apps.test:80 *.old.test,redirect=www.old.test out.test,redirect=else.test to.test," +
		"redirect=a.apps.test only.test/pub:80 plain.test:80,http www.plain.test,http,redirect=plain.test"
	n.sites("s", "shop.test:80,default shop.test/admin:80,auth=users"+others, trustsLocalhost)
	n.task("s", "t", headers("X-Forwarded-Host"))
	for url, want := range map[string]string{
		"https://else.test/":            "200 else.test|",
		"https://[::1]:8443/":           "200 [::1]:8443|",
		"https://else.test/admin":       "401 401 Unauthorized",
		"https://else.test/x/../admin":  "400 400 Bad Request",
		"https://only.test/":            "404 404 Not Found",
		"https://a_1.apps.test./":       "200 a_1.apps.test.|",
		"https://only.test,x/":          "400 400 Bad Request",
		"https://only.test../":          "400 400 Bad Request",
		"https://x,a.apps.test/":        "400 400 Bad Request",
		"http://192.0.2.1:8080/a":       "308 https://shop.test:8443/a",
		"http://a.apps.test:8080/a":     "308 https://a.apps.test:8443/a",
		"https://to.test:9443/a":        "308 https://a.apps.test:9443/a",
		"https://out.test:8443/a":       "308 https://else.test/a",
		"https://a.old.test/a":          "308 https://www.old.test/a",
		"https://www.old.test/a":        "404 404 Not Found",
		"http://www.plain.test:81/a?b":  "308 http://plain.test:81/a?b",
		"https://www.plain.test:8443/a": "308 http://plain.test:8080/a",
	} {
		n.want(want, url)
	}
	n.want("308 https://plain.test:444/a?b", "http://www.plain.test:444/a?b", "X-Forwarded-Proto", "https")

	n.sites("s", "*.shop.test:80,default")
	n.want("308 https://else.test:8443/", "http://else.test:8080/")
	if got := status(n.raw(1, "GET / HTTP/1.0\r\n\r\n")); got != http.StatusNotFound {
		t.Errorf("a redirect to no host: %d", got)
	}
}

func TestPortInForwardedFor(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80,http", trustsLocalhost)
	n.task("s", "t", headers("X-Real-Ip"))
	for sent, want := range map[string]string{
		"198.51.100.7:51234": "198.51.100.7", "[2001:db8::1]:1, 10.0.0.1:2": "2001:db8::1",
		"2001:db8::1:2": "2001:db8::1:2", "unknown:1": "127.0.0.1",
	} {
		n.want("200 "+want+"|", "http://a.test/", "X-Forwarded-For", sent)
	}
}

const (
	proxyV1    = "PROXY TCP4 192.0.2.1 192.0.2.9 5000 443\r\n"
	proxyV2    = "\r\n\r\n\x00\r\nQUIT\n"
	proxyV2TCP = proxyV2 + "\x21\x11\x00\x10\xc0\x00\x02\x02\xc0\x00\x02\x09\x13\x88\x01\xbb\x04\x00\x01x"
	proxyLocal = proxyV2 + "\x20\x00\x00\x00"
)

func TestProxyProtocol(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80,http,log", trustsLocalhost)
	n.task("s", "t", headers("X-Forwarded-For", "X-Real-Ip"))
	const request = "POST / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-For: 198.51.100.7\r\n\r\n"
	for header, want := range map[string]string{
		proxyV1:                                 "192.0.2.1|192.0.2.1|",
		proxyV2TCP:                              "192.0.2.2|192.0.2.2|",
		"PROXY TCP6 2001:db8::1 ::1 1 2\r\n":    "2001:db8::1|2001:db8::1|",
		"PROXY TCP4 10.0.0.1 192.0.2.9 1 2\r\n": "198.51.100.7, 10.0.0.1|198.51.100.7|",
		proxyLocal:                              "198.51.100.7, 127.0.0.1|198.51.100.7|",
		"":                                      "198.51.100.7, 127.0.0.1|198.51.100.7|",
	} {
		below, err := net.Dial("tcp", n.https)
		if err != nil {
			t.Fatal(err)
		}
		defer below.Close()
		below.SetDeadline(time.Now().Add(patience))
		io.WriteString(below, header)
		secure := tls.Client(below, &tls.Config{InsecureSkipVerify: true})
		io.WriteString(secure, request)
		for _, c := range []net.Conn{n.raw(1, header+request), secure} {
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatalf("%q: %v", header, err)
			}
			if got, _ := io.ReadAll(resp.Body); string(got) != want {
				t.Errorf("%q: got %q, want %q", header, got, want)
			}
		}
	}
	polltest.Within(t, patience, "the client in the access log",
		func() bool { return n.logLines("addr=192.0.2.2 ") == 2 })

	for _, c := range []net.Conn{n.raw(2, proxyV1+get), n.raw(2, proxyV2TCP+get), n.raw(1, proxyV1+proxyV1+get)} {
		if got := status(c); got != http.StatusBadRequest {
			t.Errorf("a header that is not a trusted proxy's gets %d", got)
		}
	}
	if n.logLines("--web-proxy-protocol-from") != 1 || n.logLines("addr=127.0.0.2") != 1 {
		t.Error("the log does not have one hint")
	}
}

func TestProxyProtocolLimits(t *testing.T) {
	t.Parallel()
	n := newNodeWithin(t, smallBudget)
	n.sites("s", "b.test:80,http", trustsLocalhost)
	n.useShare("", strings.Fields(proxyV1)[2])
	var got []int
	for _, header := range []string{proxyV1, proxyV2TCP, proxyLocal, proxyLocal} {
		got = append(got, status(n.raw(1, header+get)))
	}
	if !slices.Equal(got, []int{0, 404, 404, 404}) || n.Connections() != 3 {
		t.Errorf("got %v with %d connections", got, n.Connections())
	}

	n = newNode(t, func(l *limits) { l.header = brief })
	n.sites("s", "b.test:80,http", trustsLocalhost)
	untilClosed(t, n.raw(1, ""))
	if n.logLines("broken") != 0 {
		t.Error("a TCP check is logged")
	}
	for _, header := range []string{
		"PRO", proxyV2TCP[:20], "PROXY TCP4 a b c d\r\n" + get, "PROXY " + strings.Repeat("x", 200),
		proxyV2 + "\x21\x11\xff\xff", strings.Replace(proxyV2TCP, "\x11", "\x12", 1) + get, // the last is UDP
	} {
		if got := untilClosed(t, n.raw(1, header)); got != "" {
			t.Errorf("%q gets %q", header, got)
		}
	}
	if n.logLines("broken header") != 1 || n.Connections() != 0 {
		t.Errorf("%d lines in the log, and %d connections", n.logLines("broken header"), n.Connections())
	}
}

// recorded is a connection that has sent some bytes.
type recorded struct {
	net.Conn
	data io.Reader
}

func (c recorded) Read(p []byte) (int, error) { return c.data.Read(p) }
func (recorded) RemoteAddr() net.Addr         { return &net.TCPAddr{IP: net.IPv6loopback} }

func FuzzProxyHeader(f *testing.F) {
	for _, header := range []string{proxyV1, proxyV2TCP, proxyLocal, "PROXY UNKNOWN\r\n", ""} {
		f.Add([]byte(header + get))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		stream, err := readProxyHeader(recorded{data: bytes.NewReader(data)})
		if err != nil {
			return
		}
		rest, _ := io.ReadAll(stream)
		if _, err := netip.ParseAddrPort(stream.RemoteAddr().String()); err != nil || !bytes.HasSuffix(data, rest) {
			t.Errorf("%q from %s", rest, stream.RemoteAddr())
		}
	})
}
