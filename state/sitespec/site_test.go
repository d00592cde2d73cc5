package sitespec

import (
	"bufio"
	"fmt"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/reason"
)

func TestSiteOptions(t *testing.T) {
	for options, want := range map[string]string{
		`allow="::1, ::2"`:                                   "allow=::1/128,allow=::2/128",
		"dns,default,hsts,compress,sticky,tls":               "tls,sticky,compress,hsts,default,dns",
		"header=link:a,header=Link:b,header=LINK:a":          "header=Link:a,header=Link:b",
		`header="Server: ",request-header=host:inner:81`:     "header=Server:,request-header=Host:inner:81",
		`header="A:\u00e9\u00a0\\",header=B:\n=`:             `header="A:é\u00a0\\",header=B:\n=`,
		"allow=::ffff:192.0.2.1,allow=2001:DB8::/32":         "allow=192.0.2.1/32,allow=2001:db8::/32",
		`auth-header=remote-user,auth-url="http://a_b/?c,d"`: `auth-url="http://a_b/?c,d",auth-header=Remote-User`,
	} {
		sites, err := ParseSites("a.test:80," + options)
		if got := FormatSites(sites); err != nil || got != "a.test:80,"+want {
			t.Errorf("%s: got %s, %v", options, got, err)
		}
	}
	for options, want := range map[string]string{
		`header="A:b\r\nC: d"`:                 "one line of text",
		`header="A:b\x00"`:                     "one line of text",
		`request-header="A:b\u0085C"`:          "one line of text",
		`header="A:\xff"`:                      "one line of text",
		`header="A b:c"`:                       "no name of a header",
		"header=:c":                            "no name of a header",
		"header=A":                             "write NAME:VALUE",
		"header=content-length:1":              "belongs to HTTP itself",
		"request-header=Transfer_Encoding:a":   "belongs to HTTP itself",
		"request-header=Host:":                 "Host needs",
		"request-header=Host:a/b":              "Host needs",
		`header=A:"b, c"`:                      "put the whole value in double quotes",
		`header=A:b" b.test:80`:                "put the whole value in double quotes",
		`header="A:b b.test:80`:                "put the whole value in double quotes",
		"header=A:b,c":                         "with a space or a comma in double quotes",
		"header=A: b":                          "with a space or a comma in double quotes",
		"header=A:" + strings.Repeat("b", 1e4): "of 8192 bytes",
		"header=\"A:b\nc\"":                    "one line of text",
		"allow=10.1.2.3/8":                     "write 10.1.2.3 for one address, or 10.0.0.0/8 for",
		"allow=::1,::2":                        "repeat the option: allow=A,allow=B",
		`allow="::1,"`:                         "needs a value",
		"redirect=https://b.test":              "leave out http://",
		"auth-url=shop_auth:9091/v":            "begins with http://",
		"compres":                              "did you mean compress?",
		"auth_url=http://a":                    "did you mean auth-url?",
		"hsts=600":                             "header=Strict-Transport-Security",
		"allow=":                               "needs a value",
		"allow=example.org":                    "neither an IP address nor a subnet",
		"allow=::ffff:10.0.0.0/104":            "neither an IP address nor a subnet",
		"timeout=30":                           "with its unit",
		"timeout=-1s":                          "with its unit",
		"auth-url=auth.test/verify":            "write a URL",
		"auth-url=https://u:p@auth.test":       "write a URL",
		`auth-url="https://auth.test/?a b"`:    "write a URL",
		"auth-header=A":                        "needs auth-url",
		"auth-url=http://a,auth-header=host":   "cannot set Host",
		"http,hsts":                            "needs HTTPS",
		"h2c,tls":                              "without TLS",
	} {
		if _, err := ParseSites("a.test:80," + options); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", options, err, want)
		}
	}
}

// FuzzSiteHeader: a value that is accepted is one header on the wire, and changes nothing else in the label.
func FuzzSiteHeader(f *testing.F) {
	for _, seed := range []string{"A:b", "A:b\r\nC:d", "A\n:b", `A:", b.test:1,log`, `A:\`, "A:\u2028,", "A: \tb"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		site, err := ParseSite("a.test:80,header=" + strconv.Quote(value))
		if err != nil {
			return
		}
		wire := textproto.NewReader(bufio.NewReader(strings.NewReader(string(site.Headers) + "\r\n\r\n")))
		if h, err := wire.ReadMIMEHeader(); err != nil || len(h) != 1 || strings.ContainsAny(value, "\r\n\x00") {
			t.Errorf("%q becomes %q, %v", value, h, err)
		}
		want := []Site{{Host: "a.test", Port: 80, Headers: site.Headers}, {Host: "b.test", Port: 1}}
		if got, err := ParseSites(site.String() + " b.test:1"); !slices.Equal(got, want) {
			t.Errorf("%q becomes %v, %v", value, got, err)
		}
	})
}

func TestFindAuthSite(t *testing.T) {
	var all []ServiceSite
	for service, label := range map[string]string{
		"shop_login": "login.test:9091 app.test/oauth2:4180",
		"login":      "other.test:9091 web.test:80",
		"sso_server": "sso.test:9000 old.test,redirect=sso.test off.test,status=404",
		"shop_app":   "app.test:80,auth-url=http://login *.test:80,default",
	} {
		for _, s := range mustParse(t, label) {
			all = append(all, ServiceSite{Service: service, Site: &s})
		}
	}
	for url, want := range map[string]string{
		"http://login:9091/verify":     "login.test true",
		"http://LOGIN:4180/":           "app.test/oauth2 true",
		"http://login/":                "web.test true",
		"http://sso_server:9000/":      "sso.test true",
		"https://sso.test.:8443":       "sso.test false",
		"https://app.test/oauth2/auth": "site app.test/oauth2, which has a path",
		"https://app.test/oauth22":     "site app.test, which has",
		"https://old.test/":            "site old.test, which has",
		"https://off.test/":            "site off.test, which has a fixed status",
		"http://server:9000/":          "or write STACK_server",
		"http://login:1/":              "no service login has a site with port 1, only with 80 and 4180 and 9091",
		"https://gone.test/":           "gone.test/ is not a site of this swarm",
	} {
		i, byName, err := Site{AuthURL: url}.FindAuthSite("shop", all)
		if (err == nil && fmt.Sprint(all[i].Route(), " ", byName) != want) ||
			(err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %s, %v, %v; want %q", url, all[i].Route(), byName, err, want)
		}
	}
}

// TestAuthErrorMarks: no part of the URL is public, and the advice is.
func TestAuthErrorMarks(t *testing.T) {
	var all []ServiceSite
	label := "hush.test/hush:80 hush.test,status=404"
	for _, s := range mustParse(t, label) {
		all = append(all, ServiceSite{Service: "hush", Site: &s})
	}
	for url, advice := range map[string]string{
		"http://hush:777/":           "only with 80: correct the URL's port",
		"http://hushed:777/":         "for a service of another stack",
		"http://hushed.test/hush":    "deploy the authentication service first",
		"http://hush.test/hush/hush": "auth-url: name the authentication service",
		"http://hush.test/":          "status: name the authentication service",
	} {
		_, _, err := Site{AuthURL: url}.FindAuthSite("", all)
		public := ""
		for part, mark := range reason.FromError(err).Parts() {
			if mark == reason.MarkPublic {
				public += part
			}
		}
		if !strings.Contains(public, advice) || strings.Contains(public, "hush") || strings.Contains(public, "777") {
			t.Errorf("%s: %q is public of %v", url, public, err)
		}
	}
}

func TestInherit(t *testing.T) {
	for _, c := range [][4]string{ // the old options, the new ones, what these lack, and both
		{"log,timeout=1s", "timeout=2s,log", "", "log,timeout=2s"},
		{"auth=u,allow=::1", "sticky,allow=::2", "auth=u allow=::1/128", "auth=u,sticky,allow=::2/128,allow=::1/128"},
		{"header=A:1,header=B:1", "header=A:2", "header=B:1", "header=A:2,header=B:1"},
		{"log,cert=c,key=k", "http", "log cert=c key=k", "http,log"},
	} {
		sites := mustParse(t, "old.test:1,"+c[0]+" a.test:1,"+c[1])
		lacks, both := sites[1].Inherit(sites[0])
		if strings.Join(lacks, " ") != c[2] || both.String() != "a.test:1,"+c[3] {
			t.Errorf("%q: got %q, %s", c, lacks, both)
		}
	}
}

func mustParse(t *testing.T, label string) []Site {
	t.Helper()
	sites, err := ParseSites(label)
	if err != nil {
		t.Fatalf("ParseSites(%q): %v", label, err)
	}
	return sites
}
