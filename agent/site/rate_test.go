package site

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/state"
)

// withRates runs a test on a virtual clock, with a task behind the sites of a label.
func withRates(t *testing.T, label string, test func(*testing.T, *node)) {
	t.Helper()
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		n.sites("s", label, trustLoopback)
		n.task("s", "t", says("s"))
		test(t, n)
	})
}

// statuses requests some URLs in turn, and returns their statuses.
func (n *node) statuses(urls string, headers ...string) string {
	var all []string
	for url := range strings.FieldsSeq(urls) {
		status, _, _ := strings.Cut(n.do("GET", url, nil, headers...), " ")
		all = append(all, status)
	}
	return strings.Join(all, " ")
}

func (n *node) wantStatuses(want, urls string, headers ...string) {
	n.t.Helper()
	if got := n.statuses(urls, headers...); got != want {
		n.t.Errorf("%s %q: got %s, want %s", urls, headers, got, want)
	}
}

func TestRate(t *testing.T) {
	withRates(t, "a.test:80,rate=2/m,header=Cache-Control:max-age=99", func(t *testing.T, n *node) {
		var served atomic.Int32
		n.set("t", "")
		n.task("s", "counting", func(http.ResponseWriter, *http.Request) { served.Add(1) })
		n.client = n.newClient(true) // streams of one connection
		n.wantStatuses("308 308 308 200 200", strings.Repeat("http://a.test ", 3)+"https://a.test https://a.test")
		<-time.After(500 * time.Millisecond)
		resp := n.get("GET", "https://a.test/")
		if got := summary(resp, "Retry-After", "Cache-Control"); got != "429|30|no-store" || resp.ProtoMajor != 2 {
			t.Errorf("got %s in %s", got, resp.Proto)
		}
		n.wantStatuses("200 200", "https://a.test"+healthPath+" http://a.test"+challengePath+"known")
		<-time.After(30 * time.Second)
		n.wantStatuses("200 429", "https://a.test https://a.test")
		if served.Load() != 3 {
			t.Errorf("the task has got %d requests", served.Load())
		}
	})
}

func TestRatesOfPaths(t *testing.T) {
	const root = "a.test:80,http,rate=2/h "
	for name, c := range map[string]struct{ label, paths, want string }{
		"a lower rate":          {root + "a.test/x:80,http,rate=1/h", "/x /x/y / / /", "200 429 200 200 429"},
		"a higher rate":         {root + "a.test/x:80,http,rate=3/h", "/x /x /x /x /", "200 200 200 429 200"},
		"no rate of its own":    {root + "a.test/x:80,http", "/x / /x /", "200 200 429 429"},
		"the closest above":     {root + "a.test/x:80,http,rate=1/h a.test/x/y:80,http", "/x/y /x /", "200 429 200"},
		"only a path":           {"a.test:80,http a.test/x:80,http,rate=1/h", "/x /x /xy /xy", "200 429 200 200"},
		"before the password":   {root + "a.test/x:80,http,auth=users", "/x /x /x", "401 401 429"},
		"after allow":           {root + "a.test/x:80,http,allow=::1", "/x /x /x /", "403 403 403 200"},
		"a blocked path":        {root + "a.test/x,status=404", "/x /x /x /", "404 404 404 200"},
		"a redirect":            {root + "a.test/x,http,redirect=b.test", "/x /x /x /", "308 308 308 200"},
		"another host":          {"b.test:80,rate=1/h a.test/x:80,http", "/x /x", "200 200"},
		"escapes with one rate": {root + "a.test/x:80,http", "/%78 /X /x", "200 200 429"},
		"escapes with two":      {root + "a.test/x:80,http,rate=9/h", "/%78 /x", "400 200"},
	} {
		t.Run(name, func(t *testing.T) {
			withRates(t, c.label, func(_ *testing.T, n *node) {
				n.wantStatuses(c.want, strings.ReplaceAll(" "+c.paths, " /", " http://a.test/"))
			})
		})
	}
	withRates(t, "*.test:80,http,rate=2/h,default", func(_ *testing.T, n *node) {
		n.wantStatuses("200 200 429", "http://a.test http://B.test.:80 http://c.example")
	})
}

func TestRateOutlastsChanges(t *testing.T) {
	withRates(t, "a.test:80,rate=1/h", func(_ *testing.T, n *node) {
		n.wantStatuses("200 429", "https://a.test https://a.test")
		n.set("t", "")
		n.sites("s", "b.test:80")
		n.sites("next", "a.test:80,compress,rate=1/h")
		n.task("next", "u", says("next"))
		n.wantStatuses("429", "https://a.test")
		n.sites("next", "a.test:80,rate=2/m") // a corrected rate must not wait for the old one
		n.wantStatuses("200 200 429", "https://a.test https://a.test https://a.test")
	})
}

func TestRateBehindProxies(t *testing.T) {
	const header, twice = "X-Forwarded-For", "https://a.test https://a.test"
	withRates(t, "a.test:80,rate=1/h", func(t *testing.T, n *node) {
		wantHint := func(want bool) {
			t.Helper()
			if got := n.Counts()[0].LimitsProxy; got != want {
				t.Errorf("the hint about a proxy is %t", got)
			}
		}
		n.wantStatuses("200 429", twice, header, "192.0.2.1")
		n.wantStatuses("200 429", twice, header, "192.0.2.2:4000")
		wantHint(false)
		n.wantStatuses("429", "https://a.test", header, "192.0.2.3, 192.0.2.1") // a CDN before the trusted proxy
		wantHint(true)
		<-time.After(proxyHintFor)
		wantHint(false)

		n.sites("s", "a.test:80,rate=1/h")
		n.wantStatuses("200", "https://a.test", header, "192.0.2.4")
		n.wantStatuses("429", "https://a.test")
		wantHint(false)
		n.wantStatuses("429", "https://a.test", header, "192.0.2.5")
		wantHint(true)
	})
}

// gatewayConn is a connection to a gateway.
type gatewayConn struct{ net.Conn }

func (gatewayConn) FromTask() bool { return true }

func TestRateExemptsTasks(t *testing.T) {
	const header, twice = "X-Forwarded-For", "http://a.test http://a.test"
	withRates(t, "a.test:80,http,rate=1/h", func(t *testing.T, n *node) {
		n.a.Nodes = map[string]state.AssignedNode{
			"self":  {Mesh: state.MeshIdentity{Endpoint: netip.MustParseAddrPort("127.0.0.1:4789")}},
			"other": {Mesh: state.MeshIdentity{Endpoint: netip.MustParseAddrPort("192.0.2.1:4789")}},
			"cloud": {WebAddrs: "203.0.113.7,2001:db8::7"},
		}
		n.Assign(n.a)
		for from, want := range map[string]string{
			"192.0.2.1": "200 200", "203.0.113.7": "200 200", "2001:db8::7": "200 200",
			"2001:db8::8": "200 429", "127.0.0.1": "200 429",
		} {
			n.wantStatuses(want, twice, header, from)
		}

		n.http = n.listen(func(c net.Conn) { n.AcceptHTTP(gatewayConn{c}) })
		n.client = n.newClient(false)
		n.wantStatuses("200 200", twice)
		n.wantStatuses("200 429", twice, header, "192.0.2.9") // the task is a trusted proxy
		for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
			c := n.raw(1, "PROXY TCP4 192.0.2.10 192.0.2.1 1 80\r\nGET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
			if got := status(c); got != want {
				t.Errorf("the client of a task with the PROXY protocol gets %d, want %d", got, want)
			}
		}
		n.sites("s", "a.test:80,http,rate=1/h")
		n.client = n.newClient(false)
		n.wantStatuses("200 200", twice, header, "192.0.2.9")
	})
}

func TestRateCountsTunnelOnce(t *testing.T) {
	withRates(t, "a.test:80,http,rate=2/h", func(t *testing.T, n *node) {
		n.set("t", "")
		n.task("s", "echo", func(w http.ResponseWriter, _ *http.Request) {
			c, _, _ := http.NewResponseController(w).Hijack()
			defer c.Close()
			io.WriteString(c, switched)
			io.Copy(c, c)
		})
		for range 2 {
			c := n.raw(1, "")
			from := openTunnel(t, c)
			for range 5 {
				io.WriteString(c, "x")
				if _, err := from.Read([]byte{0}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if got := status(n.raw(1, upgrade)); got != http.StatusTooManyRequests {
			t.Errorf("the third tunnel gets %d", got)
		}
	})
}

// TestRefusalsAreNoFailures: they have their own count, neither hide nor add errors, and rarely reach a log.
func TestRefusalsAreNoFailures(t *testing.T) {
	for options, want := range map[string]string{"": "500", ",log": "500 429 429"} {
		withRates(t, "a.test:80,rate=1/h"+options, func(t *testing.T, n *node) {
			var recorded []string
			n.cfg.Record = func(_ logs.Source, r logs.Request) { recorded = append(recorded, fmt.Sprint(r.Status)) }
			n.set("t", "")
			n.task("s", "failing", reporting("failing"))
			for range 101 {
				n.statuses("https://a.test/error")
				<-time.After(time.Second)
			}
			synctest.Wait()
			if got := strings.Join(recorded, " "); got != want || n.logLines("status=429") != len(recorded)-1 {
				t.Errorf("%q: recorded %s, want %s; the log has %d", options, got, want, n.logLines("status=429"))
			}
			if c := n.Counts()[0]; c.Limited != 100 || c.Requests() != 1 || c.Errors != 1 || !c.OneClient {
				t.Errorf("%q: the counts are %+v", options, c)
			}
		})
	}
}
