package sitespec

import (
	"slices"
	"strings"
	"testing"
)

func TestParseSites(t *testing.T) {
	for text, want := range map[string]string{
		"Shop.Example.org.:8080":                   "shop.example.org:8080",
		"a.test/api/:80,h2c,strip\n b.test/:1,log": "a.test/api:80,strip,h2c b.test:1,log",
		"a.test:80,key=k,auth=u,cert=c":            "a.test:80,auth=u,cert=c,key=k",
		"www.a.test,redirect=A.test":               "www.a.test,redirect=a.test",
		"192.0.2.1:80,http":                        "192.0.2.1:80,http",

		"a.test/health/:80,passive,public":          "a.test/health:80,public,passive",
		"*.A.test:80,dns,timeout=90s":               "*.a.test:80,timeout=1m30s,dns",
		"a.test:80,allow=10.0.0.0/8,allow=::1":      "a.test:80,allow=10.0.0.0/8,allow=::1/128",
		`a.test:80,header="x-a: b, \"c\"" b.test:1`: `a.test:80,header="X-A:b, \"c\"" b.test:1`,
	} {
		if sites, err := ParseSites(text); err != nil || FormatSites(sites) != want {
			t.Errorf("%q: got %q, %v", text, FormatSites(sites), err)
		}
	}
	for text, want := range map[string]string{
		"a.test":                           "add the port on which the tasks listen, as in a.test:8080",
		"https://a.test:80":                "leave out http://",
		"a.test:80/api":                    "write HOST[/PATH]:PORT",
		"a.test:0":                         "write HOST[/PATH]:PORT",
		":80":                              "a host name has",
		"bücher.test:80":                   "xn--",
		"a.*.test:80":                      "only for the first label",
		"a.test/a/../b:80":                 "the path is a prefix",
		"a.test//:80":                      "the path is a prefix",
		"a.test:80,b.test:80":              `unknown option "b.test:80"`,
		"a.test:80,http=no":                "takes no value",
		"a.test:80,auth":                   "needs a value",
		"a.test:80,auth=a,auth=b":          "twice",
		"a.test:80,strip":                  "needs a path",
		"a.test/:80,passive":               "as in a.test/health:80,passive",
		"a.test/x,status=404,passive":      "leave out passive",
		"a.test/x,redirect=b.test,passive": "leave out passive",
		"a.test:80,key=k":                  "needs cert",
		"a.test:80,http,cert=c":            "has no certificate",
		"a.test:80,redirect=b.test":        "reaches no task",
		"a.test,redirect=a.test":           "to itself",
		"192.0.2.1:80":                     "needs a host name",
		"a.test:80 A.test/:81":             "listed twice",
	} {
		if _, err := ParseSites(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// FuzzParseSites: what is accepted means the same when it is written and read again.
func FuzzParseSites(f *testing.F) {
	f.Add("a.test/api:80,strip,auth=u www.a.test,redirect=a.test")
	f.Add(`*.a.test:80,tls,timeout=90s,allow=::1,header="A:b, \"c\"",request-header=B: b.test:1,auth-url=http://a/?b`)
	f.Add("a.test:80,http,max-body=1.5MB a.test/metrics,status=404")
	f.Add("a.test:80,rate=0600/m a.test/login:80,rate=1/h")
	f.Add("a.test:80,auth=u a.test/health:80,passive,public")
	f.Fuzz(func(t *testing.T, text string) {
		sites, err := ParseSites(text)
		again, errAgain := ParseSites(FormatSites(sites))
		if err == nil && (errAgain != nil || !slices.Equal(again, sites)) {
			t.Errorf("%v becomes %v: %v", sites, again, errAgain)
		}
	})
}

func TestParseUsers(t *testing.T) {
	rest := "$" + strings.Repeat("a", 53)
	if users, err := ParseUsers([]byte("# staff\nada:$2y$05" + rest + "\r\n\nbob:$2a$10" + rest)); len(users) != 2 {
		t.Errorf("got %v, %v", users, err)
	}
	if users, err := ParseUsers([]byte("\ufeff# staff\r\n\ufeffada:$2y$05" + rest)); users["ada"] == "" {
		t.Errorf("with byte order marks: got %q, %v", users, err)
	}
	if _, err := ParseUsers([]byte("ada:$apr1$salt$hash")); err == nil || !strings.Contains(err.Error(), "MD5") {
		t.Errorf("the default of htpasswd: %v", err)
	}
	for _, text := range []string{"", "ada:canary", "ada:$apr1$canary", "canary:$2y$31" + rest} {
		if _, err := ParseUsers([]byte(text)); err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
