package site

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"
)

// post sends a target exactly as it is written, with a body of two bytes, and returns the status.
func (n *node) post(host, target string) int {
	n.t.Helper()
	c := n.raw(1, "POST "+target+" HTTP/1.1\r\nHost: "+host+"\r\nContent-Length: 2\r\n\r\n{}")
	defer c.Close()
	return status(c)
}

// guardOptions has the end of a site with each guard, and the status with which that refuses post.
var guardOptions = map[string]int{
	":80,http,auth=users":                  http.StatusUnauthorized,
	":80,http,allow=192.0.2.1":             http.StatusForbidden,
	":80,http,auth-url=http://login.test/": http.StatusFound,
	":80,http,max-body=1":                  http.StatusRequestEntityTooLarge,
	":80,http,rate=1/h":                    http.StatusTooManyRequests,
	",http,status=410":                     http.StatusGone,
}

const (
	ownStatus   = 0 // stands for the guard's own status
	misspelled  = http.StatusBadRequest
	reachesTask = http.StatusOK
)

// spellings has what becomes of requests if /kiosk/files has a guard, and /kiosk/files/open is public.
var spellings = []struct {
	name    string
	want    int
	targets []string
}{
	{"exact", ownStatus, []string{
		"/kiosk/files", "/kiosk/files/", "/kiosk/files/x", "/kiosk/files?x", "/kiosk/files//x", "/kiosk/files/.",
		"http://a.test/kiosk/files",
	}},
	{"escapes", ownStatus, []string{"/%6Biosk/%66iles", "/kiosk%2Ffiles", "/kiosk/files%2fx"}},
	{"like the exception", ownStatus, []string{"/kiosk/files/OPEN", "/kiosk/files/open;x"}},
	{"near the exception", ownStatus, []string{"/kiosk/files/opener"}},
	{"case", misspelled, []string{"/KIOSK/FILES", "/kiosk/Files/x", "/%4Biosk/files", "/KIOSK/files/open"}},
	{"Unicode case", misspelled, []string{
		"/\u212aiosk/files", "/kioſk/files", "/kıosk/files", "/kİosk/files", "/ki\u0307osk/files", "/kiosk/ﬁles",
		"/kio%C5%BFk/files",
	}},
	{"full width", misspelled, []string{"/ｋiosk/Ｆiles", "/kiosk／files", "/x/．．/kiosk/files"}},
	{"repeated escapes", misspelled, []string{
		"/%256Biosk/files", "/kiosk%252Ffiles", "/kiosk/%252566iles", "/kiosk/%25%36%36iles", "/%u006Biosk/files",
	}},
	{"doubled slashes", misspelled, []string{"//kiosk/files", "/kiosk//files", "/%2Fkiosk/files", "/kiosk///Files"}},
	{"dot segments", misspelled, []string{
		"/./kiosk/files", "/kiosk/%2e/files", "/x/../kiosk/files", "/x/%2e%2E/kiosk/files", "/x/..;y/kiosk/files",
		"/x/%252e%252e/kiosk/files", "/x/..%20/kiosk/files", "/x/.%09./kiosk/files", "/x/..%00/kiosk/files",
		"/../kiosk/files", "/kiosk/files/open/..", "/kiosk/files/open/%252e%252e/x",
	}},
	{"backslashes", misspelled, []string{
		`/kiosk\files`, `/\kiosk/files`, "/kiosk/files%5Cx", "/kiosk%255cfiles", `/x\..\kiosk/files`,
	}},
	{"parameters", misspelled, []string{
		"/kiosk/files;x", "/kiosk;a=b/files/x", "/;x/kiosk/files", "/.;/kiosk/files", "/kiosk/files%3Bx",
		"/kiosk;x%2Fy/files", "/;x%5Cy/kiosk/files", "/kiosk;x%2Ffiles", "/kiosk%3Bx%252Fy/files",
	}},
	{"trailing dots and spaces", misspelled, []string{
		"/kiosk/files.", "/kiosk./files../", "/kiosk/files%20", "/kiosk/%20files", "/kiosk/files%20.",
		"/kiosk/files%C2%A0",
	}},
	{"dropped characters", misspelled, []string{
		"/kiosk/files%0A", "/kiosk/fi%09les", "/kiosk/files%A0", "/kiosk/files%EF%BB%BF", "/kiosk/fi%C2%ADles",
	}},
	{"early ends", misspelled, []string{
		"/kiosk/files%00.png", "/kiosk/files%3Fx", "/kiosk/files%23x", "/kiosk/files#x",
	}},
	{"an escaped exception", misspelled, []string{
		"/kiosk/files/open%2Fx", "/kiosk/files%2Fopen", "/kiosk/files/%6Fpen",
	}},
	{"the exception", reachesTask, []string{"/kiosk/files/open", "/kiosk/files/open/", "/kiosk/files/open/A%2Fb;c"}},
	{"other paths", reachesTask, []string{
		"/", "/kiosk", "/KIOSK/", "/kiosk/Filesystem", "/kiosk/files.css", "/kiosk/files-2", "/x/kiosk/files",
		"/kiosk/x/files", "/kiosk;jsessionid=1/x", "/kiosk/fíles", "/kiosk/fi\u0301les", "/x?to=/../KIOSK/files",
	}},
	{"unusual paths", reachesTask, []string{
		"/a//b", "/a/./b", "/a%2Fb", "/100%25", "/%25zz", "/a..b/..c", "/wiki/...", "/caf%E9", "/Straße", `/a\b`,
		"/img/https%3A%2F%2Fb.test%2Fkiosk%2Ffiles%3Fa%2Fb", "/img/data:image%2Fpng;base64,A%2FB", "/a%20/b.",
	}},
}

// TestGuardsAndSpellings: every guard treats every spelling alike, whatever else the host has.
func TestGuardsAndSpellings(t *testing.T) {
	t.Parallel()
	const nested = "below a guard that admits the client"
	for option, own := range guardOptions {
		open := "a.test:80,http a.test/kiosk/files/open:80,http,public "
		if own == http.StatusTooManyRequests { // an exception needs its own rate
			open = strings.TrimSpace(open) + ",rate=1000/s "
		}
		for layout, labels := range map[string][2]string{
			"one service":  {open + "a.test/kiosk/files" + option, ""},
			"two services": {open, "a.test/kiosk/files" + option},
			nested: {
				strings.Replace(open, "http", "http,allow=127.0.0.1", 1), "a.test/kiosk/files" + option,
			},
			"wildcard": {strings.ReplaceAll(open, "a.test", "*.test"), "*.test/kiosk/files" + option},
			"default": {
				strings.ReplaceAll(open, "a.test", "b.test") + "b.test/b:80,http,default",
				"b.test/kiosk/files" + option,
			},
		} {
			t.Run(option+" "+layout, func(t *testing.T) {
				n := newNode(t)
				n.sites("login", "login.test:80")
				n.task("login", "l", login)
				for i, label := range labels {
					n.sites(fmt.Sprint(i), label)
					n.task(fmt.Sprint(i), fmt.Sprint("task", i), says("task"))
				}
				n.post("a.test", "/kiosk/files")                                       // it uses up a rate
				replacesAllow := own == http.StatusForbidden || own == http.StatusGone // other sites inherit it
				for _, c := range spellings {
					want := c.want
					if c.name == "escapes" && layout == nested && replacesAllow {
						want = misspelled // they could evade the outer guard
					} else if c.name == "like the exception" && own == http.StatusTooManyRequests {
						want = misspelled // they could evade the exception's rate
					} else if want == ownStatus {
						want = own
					}
					for _, target := range c.targets {
						if got := n.post("a.test", target); got != want {
							t.Errorf("%s: %s gets %d, want %d", c.name, target, got, want)
						}
					}
				}
			})
		}
	}
}

// TestGuardsSideBySide: a site that is declared in some spelling is served in that spelling.
func TestGuardsSideBySide(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80,http,auth=users a.test/admin:80,http,allow=192.0.2.1 a.test/ADMIN,http,status=410 "+
		"a.test/Admin:80,http,public a.test/Admin/Class,http,status=404 a.test/~ada@b:80,http,public "+
		"alone.test:80,http,allow=127.0.0.1 open.test:80,http open.test/admin:80,http "+
		"size.test:80,http,max-body=2k size.test/upload:80,http,max-body=3k size.test/form:80,http,max-body=1k")
	n.task("s", "t", says("s"))
	for route, want := range map[string]int{
		"a.test/": 401, "a.test/admin": 403, "a.test/ADMIN": 410, "a.test/Admin": reachesTask,
		"a.test/aDMIN": misspelled, "a.test/Admin/Class": 404, "a.test/Admin/class": misspelled,
		"a.test/Admin/Claß": misspelled, "a.test/%7Eada%40b/x": reachesTask,
		"alone.test/a/../B": reachesTask, "open.test/ADMIN": reachesTask,
		"size.test/Upload": reachesTask, "size.test/Form": misspelled,
	} {
		host, target, _ := strings.Cut(route, "/")
		if got := n.post(host, "/"+target); got != want {
			t.Errorf("%s gets %d, want %d", route, got, want)
		}
	}
}

func TestPathInHeader(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80 a.test/admin:80,auth=users open.test:80")
	n.task("s", "t", headers("X-Original-Url", "X_rewrite_url"))
	claims := []string{"X-Original-URL", "/admin", "X_Rewrite_URL", "/admin"}
	n.want("200 ||", "https://a.test/", claims...)
	n.want("200 /admin|/admin|", "https://open.test/", claims...)
}

func TestFixedStatus(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80 a.test/metrics,status=404,header=X-A:b gone.test,status=410 down.test,status=503")
	n.task("s", "t", says("s"))
	n.want("200 s /", "https://a.test/")
	n.want("404 404 Not Found", "http://a.test/metrics")
	n.want("410 410 Gone", "https://gone.test/x")
	n.want("503 503 Service Unavailable", "https://down.test/")
	n.want("200 gone.test known", "http://gone.test"+challengePath+"known")
	if got := summary(n.get("GET", "https://a.test/metrics/x"), "X-A", "Cache-Control"); got != "404|b|no-store" {
		t.Errorf("got %s", got)
	}
	c := n.raw(1, "GET /metrics HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	if text, _ := io.ReadAll(resp.Body); string(text) != "404 Not Found\n" {
		t.Errorf("a WebSocket gets %q", text)
	}
}

// FuzzReadPath: the reading covers what two simple servers make of a path. One decodes before it removes parameters,
// and the other afterwards.
func FuzzReadPath(f *testing.F) {
	for _, c := range spellings {
		for _, target := range c.targets {
			f.Add(target)
		}
	}
	withoutParameters := func(p string) string {
		segments := strings.Split(p, "/")
		for i := range segments {
			segments[i], _, _ = strings.Cut(segments[i], ";")
		}
		return strings.Join(segments, "/")
	}
	f.Fuzz(func(t *testing.T, escaped string) {
		first, _ := url.PathUnescape(escaped)
		last, _ := url.PathUnescape(withoutParameters(escaped))
		read := readPath(escaped)
		if plain := strings.ToLower(strings.Trim(escaped, "/")); isPlain(escaped) {
			if read.climbs || read.unsure || strings.Join(read.segments, "/") != plain {
				t.Errorf("%q is plain, but is read as %+v", escaped, read)
			}
		}
		for _, p := range []string{withoutParameters(first), last} {
			p = path.Clean("/" + strings.ToLower(strings.ReplaceAll(p, `\`, "/")))
			if hasPathPrefix(p, "/kiosk/files") && !read.climbs && !read.mayBeginWith([]string{"kiosk", "files"}) {
				t.Errorf("%q may be %q, but is read as %+v", escaped, p, read)
			}
		}
	})
}
