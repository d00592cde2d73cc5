package proxyenv

import (
	"net/url"
	"strings"
	"testing"

	"golang.org/x/net/http/httpproxy"
)

var isValid = map[string]bool{
	"":                                true,
	"p.test:3128":                     true,
	"http://p.test:3128/":             true,
	"ada:pw@p.test":                   true,
	"HTTP://ada:p@w:!$&@p.test:3128/": true,
	"socks5://ada:p%2Fw@[::1]:1080":   true,
	"http://ada:s3cr@t/Pw@p.test":     false,
	"http://ada:123/w@p.test":         false,
	"http://ada:p?w@p.test":           false,
	"http://ada:p#w@p.test":           false,
	"http://ada:100%@p.test":          false,
	"http://ada:p w@p.test":           false,
	`http://corp\ada:pw@p.test`:       false,
	"ada:p://w@p.test":                false,
}

func TestCheck(t *testing.T) {
	for value, want := range isValid {
		if err := CheckURL(value); (err == nil) != want {
			t.Errorf("%q: %v", value, err)
		}
	}
}

// FuzzCheck: no part of an accepted login becomes the host.
func FuzzCheck(f *testing.F) {
	for value := range isValid {
		login, _, _ := strings.Cut(value, "@p.test")
		f.Add(login)
	}
	f.Fuzz(func(t *testing.T, login string) {
		value := login + "@p.test:3128"
		if CheckURL(value) != nil {
			return
		}
		choose := (&httpproxy.Config{HTTPSProxy: value}).ProxyFunc()
		proxy, err := choose(&url.URL{Scheme: "https", Host: "example.org"})
		if err != nil || proxy == nil || proxy.Host != "p.test:3128" {
			t.Errorf("%q is the proxy %v, %v", value, proxy, err)
		}
	})
}
