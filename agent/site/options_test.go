package site

import (
	"bufio"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// get sends a request with headers (name, value, …). The test closes the response.
func (n *node) get(method, url string, headers ...string) *http.Response {
	n.t.Helper()
	req, _ := http.NewRequest(method, url, nil)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Add(headers[i], headers[i+1])
	}
	resp, err := n.client.Do(req)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// summary returns the status, and the values of some headers.
func summary(resp *http.Response, names ...string) string {
	text := fmt.Sprint(resp.StatusCode)
	for _, name := range names {
		text += "|" + strings.Join(resp.Header[name], "+")
	}
	return text
}

func trustLoopback(w *state.AssignedWeb) {
	w.Settings.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
}

func TestResponseHeaders(t *testing.T) {
	const set = `,hsts,header="X-A:a, b",header=X-A:c,header=Server:,header=Set-Cookie:site=1`
	n := newNode(t)
	n.sites("s", "a.test:80"+set+" r.test,redirect=a.test"+set+" plain.test:80 up.test:80,http,header=X-A:up,compress "+
		"own.test:80,hsts,header=strict-transport-security:max-age=1", trustLoopback)
	n.sites("idle", "idle.test:80"+set, trustLoopback)
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		if r.Header["Upgrade"] != nil {
			c, _, _ := http.NewResponseController(w).Hijack()
			defer c.Close()
			io.WriteString(c, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: echo\r\nX-A: task\r\n\r\n")
			return
		}
		w.WriteHeader(http.StatusEarlyHints)
		w.Header()["X-A"], w.Header()["Server"] = []string{"task"}, []string{"task"}
		w.Header().Set("Set-Cookie", "task=1")
	})
	for _, c := range []struct{ url, proto, want string }{
		{"https://a.test/", "", "200|a, b+c||task=1+site=1|max-age=31536000"},
		{"http://a.test/", "https", "200|a, b+c||task=1+site=1|max-age=31536000"},
		{"http://a.test/", "", "308|a, b+c||site=1|"},
		{"https://r.test/", "", "308|a, b+c||site=1|max-age=31536000"},
		{"https://idle.test/", "", "503|a, b+c||site=1|max-age=31536000"},
		{"https://own.test/", "", "200|task|task|task=1|max-age=1"},
		{"https://plain.test/", "", "200|task|task|task=1|"},
	} {
		resp := n.get("GET", c.url, "X-Forwarded-Proto", c.proto)
		if got := summary(resp, "X-A", "Server", "Set-Cookie", "Strict-Transport-Security"); got != c.want {
			t.Errorf("%s %s: got %q, want %q", c.url, c.proto, got, c.want)
		}
	}
	c := n.raw(1, "GET / HTTP/1.1\r\nHost: up.test\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
	if resp, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || summary(resp, "X-A") != "101|up" {
		t.Errorf("an upgrade gets %v, %v", resp, err)
	}
	if n.routes.Load().find("plain.test", "/").options != nil {
		t.Error("a site without options pays for them")
	}
}

// TestOptionsTogether: each option keeps its cookie, and no cache is told to keep a refusal.
func TestOptionsTogether(t *testing.T) {
	const set = ",header=Cache-Control:max-age=9,header=Set-Cookie:site=1"
	n := newNode(t)
	n.sites("login", "auth.test:80")
	n.sites("s", "a.test:80,http,sticky,compress,auth-url=http://auth.test"+set+" far.test:80,allow=::2"+set+
		" r.test,redirect=a.test"+set)
	n.task("login", "l", login)
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/crash":
			panic(http.ErrAbortHandler)
		case "/socket":
			c, _, _ := http.NewResponseController(w).Hijack()
			defer c.Close()
			io.WriteString(c, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: echo\r\nSet-Cookie: task=1\r\n\r\n")
			return
		}
		w.WriteHeader(http.StatusEarlyHints)
		w.Header()["Set-Cookie"], w.Header()["Trailer"] = []string{"task=1"}, []string{"Sum"}
		io.WriteString(w, "text")
		w.Header().Set("Sum", "4")
	})
	const all = "session task meshswarm site "
	for _, c := range []struct{ url, cookie, want string }{
		{"http://a.test/", "ada", "200|max-age=9|gzip " + all + "text 4"},
		{"http://a.test/socket", "ada", "101|max-age=9| " + all},
		{"http://a.test/crash", "ada", "502|no-store| session site "},
		{"http://a.test/", "", "302|| state site "},
		{"https://far.test/", "", "403|no-store| site "},
		{"https://r.test/", "", "308|max-age=9| site "},
	} {
		resp := n.get("GET", c.url, "Cookie", c.cookie, "Accept-Encoding", "gzip", "Connection", "Upgrade",
			"Upgrade", "echo")
		got := summary(resp, "Cache-Control", "Content-Encoding") + " "
		for _, cookie := range resp.Cookies() {
			name, _, _ := strings.Cut(cookie.Name, "-")
			got += name + " "
		}
		if resp.StatusCode == http.StatusOK {
			body, _ := io.ReadAll(unzipped(t, resp))
			got += string(body) + " " + resp.Trailer.Get("Sum")
		}
		if got != c.want {
			t.Errorf("%s as %q: got %q, want %q", c.url, c.cookie, got, c.want)
		}
	}
}

func TestRequestHeaders(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80,request-header=X-Role:guest,request-header=Cookie:,request-header=host:inner:81,"+
		"request-header=X-Forwarded-Proto:http,request-header=User-Agent:")
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Host, "|")
		headers("X-Role", "X_role", "Cookie", "X-Forwarded-Proto", "X-Forwarded-Host", "User-Agent", "X-Other")(w, r)
	})
	const want = "200 inner:81|guest|||http|a.test||kept|"
	n.want(want, "https://a.test/", "X-Role", "root", "x_ROLE", "root", "Cookie", "a=b", "X-Other", "kept")
	n.want(want, "https://a.test/", "Connection", "X-Role", "X-Other", "kept")
}

func TestAllow(t *testing.T) {
	const forbidden = "403 403 Forbidden"
	const label = "a.test:80 a.test/admin:80,allow=192.0.2.0/24,allow=2001:db8::/32 a.test/admin/open:80,public " +
		"near.test:80,allow=127.0.0.1 far.test:80,allow=192.0.2.1,auth=users r.test,redirect=a.test,allow=192.0.2.1"
	n := newNode(t)
	n.sites("s", label)
	n.task("s", "t", says("s"))
	for url, want := range map[string]string{
		"https://near.test/":        "200 s /",
		"https://far.test/":         forbidden,
		"http://far.test/":          forbidden,
		"https://r.test/":           forbidden,
		"https://a.test/admin/open": "200 s /admin/open",
		"https://a.test/admin":      forbidden,

		"http://far.test/.well-known/acme-challenge/known": "200 far.test known",
		"http://far.test/.well-known/acme-challenge/other": forbidden,
	} {
		n.want(want, url, "X-Forwarded-For", "192.0.2.1")
	}
	n.sites("s", label, trustLoopback)
	n.want("200 s /admin", "https://a.test/admin", "X-Forwarded-For", "192.0.2.7")
	n.want("200 s /admin", "https://a.test/admin", "X-Forwarded-For", "2001:db8::1")
	n.want(forbidden, "https://a.test/admin", "X-Forwarded-For", "192.0.2.7, 198.51.100.1")
	n.want(forbidden, "https://near.test/", "X-Forwarded-For", "198.51.100.1")
	n.want(forbidden, "https://near.test/", "X-Forwarded-For", "198.51.100.1:4711")
}

func TestCompress(t *testing.T) {
	n, text := newNode(t), strings.Repeat("text ", 20000)
	n.sites("s", "a.test:80,compress")
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Etag", `"1"`)
		maps.Copy(w.Header(), r.URL.Query())
		switch r.URL.Path {
		case "/short":
			io.WriteString(w, "short")
		case "/stream", "/broken":
			io.WriteString(w, "first\n")
			http.NewResponseController(w).Flush()
			if r.URL.Path == "/broken" {
				panic(http.ErrAbortHandler)
			}
			<-r.Context().Done()
		default:
			http.ServeContent(w, r, "", n.cert.Leaf.NotBefore, strings.NewReader(text))
		}
	})
	const packed, plain, untouched = `200|gzip|Accept-Encoding|W/"1"`, `200||Accept-Encoding|"1"`, `200|||"1"`
	for _, c := range []struct {
		method, path, accept, want string
		more                       []string
	}{
		{"GET", "/", "br, GZIP;q=0.5", packed, nil},
		{"GET", "/?Content-Type=image/svg%2Bxml", "gzip", packed, nil},
		{"GET", "/?Vary=Cookie", "gzip", `200|gzip|Cookie+Accept-Encoding|W/"1"`, nil},
		{"GET", "/", "gzip;q=0.0", plain, nil},
		{"GET", "/", "br", plain, nil},
		{"HEAD", "/", "gzip", plain, nil},
		{"GET", "/", "gzip", `206||Accept-Encoding|"1"`, []string{"Range", "bytes=0-4999"}},
		{"GET", "/", "gzip", `304||Accept-Encoding|W/"1"`, []string{"If-None-Match", `W/"1"`}},
		{"GET", "/short", "gzip", untouched, nil},
		{"GET", "/?Content-Type=image/png", "gzip", untouched, nil},
		{"GET", "/?Content-Type=text/event-stream", "gzip", untouched, nil},
		{"GET", "/?Content-Type=application/grpc%2Bjson", "gzip", untouched, nil},
		{"GET", "/?Cache-Control=no-transform", "gzip", untouched, nil},
		{"GET", "/?Content-Encoding=br", "gzip", `200|br||"1"`, nil},
	} {
		resp := n.get(c.method, "https://a.test"+c.path, append(c.more, "Accept-Encoding", c.accept)...)
		if got := summary(resp, "Content-Encoding", "Vary", "Etag"); got != c.want {
			t.Errorf("%v: got %q", c, got)
		} else if strings.Contains(got, "gzip") {
			if body, err := io.ReadAll(unzipped(t, resp)); string(body) != text || err != nil {
				t.Errorf("%v: got %d bytes, %v", c, len(body), err)
			}
		}
		resp.Body.Close()
	}
	stream := n.get("GET", "https://a.test/stream", "Accept-Encoding", "gzip")
	if line, err := bufio.NewReader(unzipped(t, stream)).ReadString('\n'); line != "first\n" {
		t.Errorf("a stream begins with %q, %v", line, err)
	}
	stream.Body.Close()
	if got := n.do("GET", "https://a.test/broken", nil); strings.HasPrefix(got, "200") {
		t.Errorf("a response that broke off looks complete: %q", got)
	}
	polltest.Within(t, patience, "all compressors are free", func() bool {
		return n.cfg.Budget.State().Used < compressorCost
	})
	for n.cfg.Budget.Grow(0, compressorCost, n.cfg.Budget.Size()) > 0 {
	}
	if got := summary(n.get("GET", "https://a.test/", "Accept-Encoding", "gzip"), "Content-Encoding"); got != "200|" {
		t.Errorf("beyond the limit: %s", got)
	}
}

func unzipped(t *testing.T, resp *http.Response) io.Reader {
	t.Helper()
	r, err := gzip.NewReader(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r
}
