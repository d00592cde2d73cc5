package compose

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// sitesIn loads files 0.yaml, 1.yaml, …, and returns the first service's sites and the notes, or the error.
func sitesIn(t *testing.T, texts ...string) string {
	t.Helper()
	t.Chdir(t.TempDir())
	from := Source{Stack: "shop", Env: []string{"PORT=81", "ON=true", "EVIL=a\r\nSet-Cookie: b"}}
	from.Env = append(from.Env, "CLIENT_SECRET=a", "COOKIE_SECRET=b") // for the manual
	for i, text := range texts {
		from.Files = append(from.Files, fmt.Sprint(i, ".yaml"))
		if err := os.WriteFile(from.Files[i], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stack, err := Load(t.Context(), from)
	if err != nil {
		return err.Error()
	}
	return strings.Join(append([]string{stack.Services[0].Spec.Labels[state.LabelWeb]}, stack.Notes...), "\n")
}

const webService = "services:\n  a:\n    image: x\n    x-web:\n" // its value begins in line 5

func TestLongSites(t *testing.T) {
	for name, c := range map[string]struct {
		files []string
		want  string
	}{
		"all keys": {[]string{webService + `
      - {host: A.test, path: /p/, port: "${PORT}", strip: true, log: "${ON}", standby: yes, tls: true, sticky: true,
         compress: true, hsts: true, default: true, dns: true, h2c: false, timeout: 90s, auth: s, cert: s, key: s,
         allow: 10.0.0.0/8, auth_url: "http://b:1/", auth_headers: [a, b], request_headers: {host: inner}}
      - {host: b.test, port: 80, http: true, h2c: true}
      - {host: c.test, redirect: a.test}
      - d.test:80
secrets: {s: {external: true}}`},
			"a.test/p:81,strip,log,auth=s,cert=s,key=s,standby,tls,sticky,timeout=1m30s,compress,hsts," +
				"request-header=Host:inner,allow=10.0.0.0/8,auth-url=http://b:1/,auth-header=A,auth-header=B,default," +
				"dns b.test:80,http,h2c c.test,redirect=a.test d.test:80"},
		"status and max_body": {[]string{webService + `
      - {host: a.test, port: 80, max_body: 10 MB}
      - {host: a.test, path: /form, port: 80, max_body: 4096}
      - {host: a.test, path: /metrics, status: 404}
      - a.test/.git,status=403`},
			"a.test:80,max-body=10m a.test/form:80,max-body=4k a.test/metrics,status=404 a.test/.git,status=403"},
		"spaces and international domains": {[]string{webService + `
      - "bücher.example:80, hsts"
      - {host: www.bücher.example, redirect: bücher.example}`},
			"xn--bcher-kva.example:80,hsts www.xn--bcher-kva.example,redirect=xn--bcher-kva.example"},
		"rates": {[]string{webService + `
      - {host: a.test, port: 80, rate: 600/m}
      - a.test/login:80,rate=10/m`},
			"a.test:80,rate=600/m a.test/login:80,rate=10/m"},
		"values of headers": {[]string{webService + `
      - host: a.test
        port: $PORT
        headers:
          A: 1.10
          B: True
          C: 0
          D:
          E: "$$5, \"${PORT}\""
          F: [010, 2027-01-02]
          x-g: >
            one;
            two
`}, `a.test:81,header=A:1.10,header=B:True,header=C:0,header=D:,header="E:$5, \"81\"",header=F:010,` +
			`header=F:2027-01-02,header="X-G:one; two"`},
		"anchors and extends": {[]string{"x-h: &h {A: 1.0}\nservices:\n  a: {extends: b}\n" +
			"  b: {image: x, x-web: [{host: a.test, port: 1, headers: {<<: *h, B: 2.0}}]}"},
			"a.test:1,header=A:1.0,header=B:2.0"},
		"a later item replaces": {[]string{
			webService + "      - {host: a.test, port: 1, hsts: true}\n      - b.test:1",
			webService + "      - {host: a.test, port: 2}",
		}, "a.test:2 b.test:1"},
		"mappings are merged": {[]string{
			webService + "      {host: a.test, port: 1, hsts: true, allow: ['::1'], headers: {A: a, B: 1.0}}",
			webService + "      {port: 2, hsts: false, allow: ['::2'], headers: {A: null}}",
		}, "a.test:2,header=A:,header=B:1.0,allow=::1/128,allow=::2/128"},
		"an override may drop a protection": {[]string{
			webService + "      - a.test:1,allow=::1\n      - b.test:1,allow=::1",
			webService + "      - a.test:2\n      - b.test:1,allow=::1",
		}, "a.test:2 b.test:1,allow=::1/128"},
		"so may a service that extends": {[]string{"services:\n  a: {extends: b, x-web: ['a.test:2']}\n" +
			"  b: {image: x, x-web: ['a.test:1,allow=::1']}"}, "a.test:2"},
		"lists with commas": {[]string{webService + "      host: a.test\n      port: 1\n      allow: ::1, ::2\n" +
			"      auth_url: http://b\n      auth_headers: A,B"},
			"a.test:1,allow=::1/128,allow=::2/128,auth-url=http://b,auth-header=A,auth-header=B"},
		"override": {[]string{
			webService + "      - a.test:1", webService + "      !override {host: b.test, port: 2}",
		}, "b.test:2"},
	} {
		if got := sitesIn(t, c.files...); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

func TestSiteErrorsHavePlaces(t *testing.T) {
	for _, c := range []struct{ files, want []string }{
		{[]string{webService + `      - host: a.test:80
        port: 70000
        path: /a b
        hsts: maybe
        timeout: 30
        alow: []
        allow:
          - 10.0.0.0/8
          - office
        headers:
          A: ${EVIL}
          B: {c: d}
          "C:D":
        request_headers: [a]
      - {host: b.test, port: 1, allow: []}
      - {host: c.test, port: 1, strip: true}
      - host: d.test
        port: 1
        auth: lost
      - {host: e.test}
      - {port: 1}
      - f.test:$PORT,hsts=1
      - [g.test]`}, []string{
			`0.yaml:13: "office" is neither`, `0.yaml:10: unknown key "alow"`, "0.yaml:15: one line of text",
			"0.yaml:16: must be a single value", "0.yaml:17: not a valid header name",
			"0.yaml:5: host is only the domain",
			"0.yaml:8: true or false", "0.yaml:7: the path is a prefix", "0.yaml:6: not a port",
			"0.yaml:18: must be a mapping", "0.yaml:9: with its unit", "0.yaml:19: allow is empty",
			"0.yaml:20: strip needs a path", "0.yaml:23: secret lost", "0.yaml:24: needs the key port",
			"0.yaml:25: needs the key host", "0.yaml:26: takes no value", "0.yaml:27: write HOST",
		}},
		{[]string{webService + "      - a.test:1\n      - b.test", webService + "      - c.test\n      - d.test:1"},
			[]string{"0.yaml:6: b.test:8080", "1.yaml:5: c.test:8080"}},
		{[]string{
			webService + "      host: a.test\n      port: 1\n      allow: [one]",
			webService + "      allow:\n      - two",
		}, []string{`0.yaml:7: "one"`, `1.yaml:6: "two"`}},
		{[]string{webService + "      host: a.test\n      port: 1\n      rate: 9"}, []string{"0.yaml:7: 600/m"}},
		{[]string{webService + "      - a.test:1\n      - a.test/x:1,rate=1/d"}, []string{"0.yaml:6: such as 600/m"}},
		{[]string{webService + "      - a.test:1,rate=1/m\n      - a.test:1"}, []string{"0.yaml:6: its protection"}},
		{[]string{webService + "      - a.test:1", webService + "      host: a.test"}, []string{"1.yaml:4: !override"}},
	} {
		got := strings.Split(sitesIn(t, c.files...), "\n")
		for i, want := range c.want {
			at, text, _ := strings.Cut(want, " ")
			if len(got) != len(c.want) || !strings.HasPrefix(got[i], at) || !strings.Contains(got[i], text) {
				t.Fatalf("want %q in:\n%s", want, strings.Join(got, "\n"))
			}
		}
	}
}

func TestSiteMistakesAreNamed(t *testing.T) {
	const service, long = "services:\n  a:\n    image: x\n    ", webService + "      {host: a.test, port: 1, "
	for text, want := range map[string]string{
		webService + "      - a.test:1,allow=::1\n      - a.test:1,log": "0.yaml:5 and 0.yaml:6, and the first would",
		webService + "      - a.test:1,auth=s\n      - a.test:1,log\nsecrets: {s: {external: true}}": "" +
			"0.yaml:5 and 0.yaml:6, and the first would",
		webService + "      - a.test:1,log\n      - a.test:1":      "0.yaml:5 and 0.yaml:6, and only the second",
		service + "x-webs: a.test:1":                               "0.yaml:4: service a: x-webs has no effect",
		service + "deploy:\n      x-web: a.test:1":                 "0.yaml:5: service a: x-web has no effect under",
		long + "headers: {Cache-Control: no-cache, private}}":      `"private" has no value`,
		long + "auth-url: 'http://b'}":                             "did you mean auth_url?",
		long + "status: 404}":                                      "leave out the port",
		long + "max_body: big}":                                    "option max-body: write a size",
		webService + "      - a.test,status=404\n      - a.test:1": "and the first would lose its protection",
		long + "hsts: 31536000}":                                   "headers: {Strict-Transport-Security",
	} {
		if got := sitesIn(t, text); !strings.Contains(got, want) {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
}

// TestSitesOfTheManual loads the examples of docs/guides/sites.md and docs/reference/sites.md.
func TestSitesOfTheManual(t *testing.T) {
	var blocks []string
	for _, dir := range []string{"guides", "reference"} {
		page, err := os.ReadFile("../../docs/" + dir + "/sites.md")
		if err != nil {
			t.Fatal(err)
		}
		blocks = append(blocks, strings.Split(string(page), "```yaml\n")[1:]...)
	}
	var got string
	for _, block := range blocks {
		text, _, _ := strings.Cut(block, "```")
		sites := sitesIn(t, text)
		if _, err := sitespec.ParseSites(sites); err != nil {
			t.Errorf("%s\n%s", text, sites)
		}
		got += sites + " "
	}
	for _, want := range []string{
		`compress,hsts,header="Content-Security-Policy:default-src 'self'; img-src *",header=Server: `,
		"shop.example.org/admin:8080,request-header=X-Role:admin,allow=192.0.2.0/24,allow=2001:db8::/32 ",
		"auth-url=http://authelia:9091/api/authz/forward-auth,auth-header=Remote-User,",
		"shop.example.org/metrics,status=404", "shop.example.org:8080,max-body=1m",
		"auth-url=http://oauth2-proxy:4180/,",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no example gives %s: %s", want, got)
		}
	}
}
