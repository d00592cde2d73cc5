package sitespec

import (
	"fmt"
	"strings"
	"testing"
)

func TestStatusAndMaxBody(t *testing.T) {
	for text, want := range map[string]string{
		"a.test/metrics,status=404":              "a.test/metrics,status=404",
		"a.test,status=503,header=Retry-After:9": "a.test,header=Retry-After:9,status=503",
		"a.test:80,max-body=10m":                 "a.test:80,max-body=10m",
		"a.test:80,max-body=10MB":                "a.test:80,max-body=10m",
		`a.test:80,max-body="10 MiB"`:            "a.test:80,max-body=10m",
		"a.test:80,max-body=1.5G":                "a.test:80,max-body=1536m",
		"a.test:80,max-body=1048576":             "a.test:80,max-body=1m",
		"a.test:80,max-body=1000b":               "a.test:80,max-body=1000",

		"a.test/x,status=404 a.test:80,http":            "a.test/x,http,status=404 a.test:80,http",
		"a.test/x,status=404 b.test:80,http":            "a.test/x,status=404 b.test:80,http",
		"a.test/x,status=404 a.test:1 a.test/y:1,http":  "a.test/x,status=404 a.test:1 a.test/y:1,http",
		"a.test/x,hsts,status=404 a.test:80,http":       "a.test/x,hsts,status=404 a.test:80,http",
		"a.test,status=404 a.test/only/this/one:1,http": "a.test,status=404 a.test/only/this/one:1,http",
	} {
		if sites, err := ParseSites(text); err != nil || FormatSites(sites) != want {
			t.Errorf("%q: got %q, %v", text, FormatSites(sites), err)
		}
	}
	for text, want := range map[string]string{
		"a.test,status":                         "status=CODE",
		"a.test,status=200":                     "from 400 to 599",
		"a.test,status=301":                     "from 400 to 599",
		"a.test,status=444":                     "a standard HTTP status",
		"a.test,status=gone":                    "from 400 to 599",
		"a.test,status=404,status=403":          "twice",
		"a.test:80,status=404":                  "leave out the port",
		"a.test,status=404,redirect=b.test":     "leave out redirect",
		"a.test/x,status=404,allow=::1,strip":   "leave out strip, allow",
		"a.test,status=404,auth=u,max-body=1":   "leave out auth, max-body",
		"a.test,redirect=b.test,max-body=1m":    "leave out max-body",
		"a.test,max-body=1m":                    "add the port",
		"a.test:80,max-body=0":                  "leave out the option for no limit",
		"a.test:80,max-body=0.1":                "write a size",
		"a.test:80,max-body=-1":                 "write a size",
		"a.test:80,max-body=ten":                "write a size",
		"a.test:80,max-body=10x":                "write a size",
		"a.test:80,max-body=99999999999999999p": "write a size",
		"a.test:80,max_body=1m":                 "did you mean max-body?",
	} {
		if _, err := ParseSites(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestRate(t *testing.T) {
	for text, want := range map[string]string{
		"a.test:80,rate=10/s":             "10 in 1s",
		"a.test:80,rate=0600/m":           "600 in 1m0s",
		"a.test:80,rate=1000000/h":        "1000000 in 1h0m0s",
		"a.test:80":                       "0 in 0s",
		"a.test:80,rate":                  "needs a value: rate=N/m",
		"a.test:80,rate=10":               "N/s, N/m or N/h",
		"a.test:80,rate=10/min":           "N/s, N/m or N/h",
		"a.test:80,rate=10r/m":            "N/s, N/m or N/h",
		"a.test:80,rate=10/5m":            "N/s, N/m or N/h",
		"a.test:80,rate=0.5/s":            "N/s, N/m or N/h",
		"a.test:80,rate=-1/s":             "N/s, N/m or N/h",
		"a.test:80,rate=0/m":              "leave out the option for no limit",
		"a.test:80,rate=1000001/h":        "at most 1000000",
		"a.test:80,rate=1/s,rate=9/m":     "twice",
		"a.test:80,rates=1/s":             "did you mean rate?",
		"a.test,redirect=b.test,rate=1/s": "leave out rate",
		"a.test,status=404,rate=1/s":      "leave out rate",
	} {
		site, err := ParseSite(text)
		requests, period := site.RateLimit()
		got := fmt.Sprint(requests, " in ", period)
		if got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %s, %v, want %q", text, got, err, want)
		}
	}
}
