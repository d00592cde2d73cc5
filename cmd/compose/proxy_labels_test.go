package compose

import (
	"fmt"
	"strings"
	"testing"
)

// TestProxyLabels: a suggested site never serves more than the proxy did.
func TestProxyLabels(t *testing.T) {
	const (
		router, second = "traefik.http.routers.r.", "traefik.http.routers.s."
		rule, host     = router + "rule=", router + "rule=Host(`a.test`)"
		balancer       = "traefik.http.services.s.loadbalancer."
		otherBalancer  = "traefik.http.services.t.loadbalancer."
		middleware     = "traefik.http.middlewares.m."
		upstreams      = "caddy.reverse_proxy={{upstreams 80}}"
	)
	for _, c := range []struct {
		name   string
		labels []string
		// site is the suggestion, and byHand the labels that prevent one. Without either, there is no note.
		site, byHand string
	}{
		{name: "a host", labels: []string{host}, site: "a.test:PORT"},
		{name: "usual settings", site: "a.test:8443,tls,sticky", labels: []string{
			host, router + "entryPoints=web,websecure", router + "tls.certresolver=le", router + "service=s",
			balancer + "server.port=8443", balancer + "server.scheme=https", balancer + "sticky.cookie=true",
		}},
		{name: "either host", labels: []string{host + " || Host(`b.test`)"}, site: `["a.test:PORT", "b.test:PORT"]`},
		{name: "hosts and a path", labels: []string{rule + "(Host(`a.test`) || Host(`b.test`)) && PathPrefix(`/x/`)"},
			site: `["a.test/x:PORT", "b.test/x:PORT"]`},
		{name: "a path and Traefik 2's hosts", labels: []string{rule + `PathPrefix("/x") && Host("a.test", "b.test")`},
			site: `["a.test/x:PORT", "b.test/x:PORT"]`},
		{name: "a redirect to HTTPS", site: "a.test:PORT", labels: []string{
			host, second + "rule=Host(`a.test`)", second + "middlewares=m@docker",
			middleware + "redirectScheme.scheme=https",
		}},
		{name: "switched off", labels: []string{host, "traefik.enable=false"}},

		{name: "some clients", labels: []string{host + " && ClientIP(`10.1.0.0/16`)"}, byHand: router + "rule"},
		{name: "one path", labels: []string{host + " && Path(`/webhook`)"}, byHand: router + "rule"},
		{name: "a hidden path", labels: []string{host + " && !PathPrefix(`/metrics`)"}, byHand: router + "rule"},
		{name: "two paths", labels: []string{host + " && (PathPrefix(`/api`) || PathPrefix(`/docs`))"},
			byHand: router + "rule"},
		{name: "a path for one host of two", labels: []string{host + " || Host(`b.test`) && PathPrefix(`/x`)"},
			byHand: router + "rule"},
		{name: "a pattern", labels: []string{host + " && PathPrefix(`/{id:[0-9]+}`)"}, byHand: router + "rule"},
		{name: "no host", labels: []string{rule + "PathPrefix(`/x`)"}, byHand: router + "rule"},
		{name: "one router of two", labels: []string{host, second + "rule=Host(`b.test`) && Method(`GET`)"},
			byHand: second + "rule"},
		{name: "two ports", byHand: otherBalancer + "server.port", labels: []string{
			host, second + "rule=Host(`b.test`)", balancer + "server.port=9000", otherBalancer + "server.port=9001",
		}},
		{name: "a password", labels: []string{host, router + "middlewares=m", middleware + "basicauth.users=u:p"},
			byHand: router + "middlewares"},
		{name: "a middleware from elsewhere", byHand: router + "middlewares",
			labels: []string{host, router + "middlewares=m@file", middleware + "compress=true"}},
		{name: "a private entry point", labels: []string{host, router + "entrypoints=vpn"},
			byHand: router + "entrypoints"},
		{name: "two guards", labels: []string{host + " && Path(`/x`)", router + "middlewares=m"},
			byHand: router + "middlewares, " + router + "rule"},
		{name: "client certificates", labels: []string{host, router + "tls.options=mtls@file"},
			byHand: router + "tls.options"},
		{name: "Traefik's dashboard", labels: []string{host, router + "service=api@internal"},
			byHand: router + "service"},

		{name: "Caddy", site: "a.test:1,h2c",
			labels: []string{"caddy=a.test", "caddy.reverse_proxy={{upstreams h2c 1}}", "caddy.encode=gzip"}},
		{name: "Caddy's global options", labels: []string{"caddy.email=a@a.test"}},
		{name: "Caddy with a guard", labels: []string{"caddy=a.test", upstreams, "caddy.1_forward_auth=b"},
			byHand: "caddy.1_forward_auth"},
		{name: "Caddy with a matcher", labels: []string{"caddy=a.test", "caddy.reverse_proxy=/api/* {{upstreams 80}}"},
			byHand: "caddy.reverse_proxy"},
		{name: "Caddy with one path", labels: []string{"caddy=a.test/webhook", upstreams}, byHand: "caddy"},
		{name: "Caddy with an empty block", labels: []string{"caddy=a.test", upstreams, "caddy_1=b.test"},
			byHand: "caddy_1"},
		{name: "Caddy with two ports", byHand: "caddy_1.reverse_proxy",
			labels: []string{"caddy=a.test", upstreams, "caddy_1=b.test", "caddy_1.reverse_proxy={{upstreams 81}}"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := "services:\n  a:\n    image: x\n    labels:\n"
			for _, label := range c.labels {
				text += fmt.Sprintf("      - %q\n", label)
			}
			got := sitesIn(t, text)
			if _, site, _ := strings.Cut(got, "write `x-web: "); strings.TrimRight(site, "`\n") != c.site {
				t.Errorf("want the site %q in: %s", c.site, got)
			}
			if c.byHand != "" && !strings.Contains(got, "by hand, since a plain site would not honor "+c.byHand+": ") {
				t.Errorf("want %s to be named in: %s", c.byHand, got)
			}
			if c.site+c.byHand == "" && got != "" {
				t.Errorf("want no note, got: %s", got)
			}
		})
	}
}
