package proxyenv

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/http/httpproxy"
)

const open, locked = "http://proxy.test:3128", "me:canary@proxy.test:3128"

func TestVariables(t *testing.T) {
	type values = map[string]string
	type node = httpproxy.Config
	const local = "localhost,127.0.0.1"
	for name, c := range map[string]struct {
		node  node
		build Build
		want  values
		note  string
	}{
		"none": {},
		"only for HTTPS": {
			node{HTTPSProxy: open, NoProxy: ".corp"}, Build{ExtraHosts: []string{"db:10.0.0.1"}, IsDeployers: true},
			values{"HTTP_PROXY": open, "HTTPS_PROXY": open, "NO_PROXY": local + ",db,.corp"}, "proxy.test:3128",
		},
		"only for HTTP": {
			node{HTTPProxy: open, NoProxy: "*"}, Build{}, values{"HTTP_PROXY": open, "NO_PROXY": "*"}, "steps use",
		},
		"an admin, with a password": {
			node{HTTPProxy: open, HTTPSProxy: locked}, Build{},
			values{"HTTP_PROXY": open, "HTTPS_PROXY": locked, "NO_PROXY": local}, "steps use",
		},
		"own exceptions": {
			node{HTTPSProxy: locked}, Build{Args: values{"no_proxy": "x"}},
			values{"HTTP_PROXY": locked, "HTTPS_PROXY": locked}, "proxy, proxy.test:3128",
		},
		"a deployer":   {node{HTTPProxy: open, HTTPSProxy: locked}, Build{IsDeployers: true}, nil, "password"},
		"switched off": {node{HTTPSProxy: open}, Build{Args: values{"http_proxy": ""}}, nil, ""},
		"loopback":     {node{HTTPSProxy: "http://[::1]:3128"}, Build{}, nil, "loopback"},
		"localhost":    {node{HTTPProxy: "localhost:3128"}, Build{}, nil, "loopback"},
	} {
		got, note := NewBuildProxy(&c.node).Variables(c.build)
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s:\n%s", name, diff)
		}
		if !strings.Contains(note, c.note) || (note == "") != (c.note == "") || strings.Contains(note, "canary") {
			t.Errorf("%s: the note is %q", name, note)
		}
	}
}

func TestForRequest(t *testing.T) {
	p := NewBuildProxy(&httpproxy.Config{HTTPSProxy: open, NoProxy: ".corp"})
	for host, want := range map[string]bool{"mirror.test": true, "git.corp": false, "[fe80::1]": false} {
		got, err := p.ForRequest(&http.Request{URL: &url.URL{Scheme: "http", Host: host}})
		if err != nil || (got != nil) != want {
			t.Errorf("%s: %v, %v", host, got, err)
		}
	}
}
