// Package proxyenv checks the URLs of HTTP proxies, and decides which proxy the steps of a build get from their node.
package proxyenv

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpproxy"
)

// BuildProxy is a node's proxy as builds can use it. The zero value is none.
type BuildProxy struct {
	config httpproxy.Config
	// onLoopback is set if the node has a proxy that builds cannot reach.
	onLoopback bool
}

// NewBuildProxy returns the proxy of a node with these settings; nil stands for its environment. The proxy for HTTPS
// also serves plain HTTP unless that has its own, because a node stores only the first, and package managers use the
// second.
func NewBuildProxy(node *httpproxy.Config) BuildProxy {
	if node == nil {
		node = httpproxy.FromEnvironment()
	}
	c := httpproxy.Config{
		HTTPProxy: cmp.Or(node.HTTPProxy, node.HTTPSProxy), HTTPSProxy: node.HTTPSProxy, NoProxy: node.NoProxy,
	}
	if isLoopback(parse(c.HTTPProxy).Hostname()) || isLoopback(parse(c.HTTPSProxy).Hostname()) {
		return BuildProxy{onLoopback: true}
	}
	return BuildProxy{config: c}
}

// ForRequest is for http.Transport, where the node downloads something for a build.
func (p BuildProxy) ForRequest(r *http.Request) (*url.URL, error) {
	if a, err := netip.ParseAddr(r.URL.Hostname()); err == nil && a.IsLinkLocalUnicast() {
		return nil, nil // it would mean the proxy's own link, with that machine's metadata service
	}
	return p.config.ProxyFunc()(r.URL)
}

// Addresses returns the hosts and ports at which builds reach the proxy.
func (p BuildProxy) Addresses() (addresses []string) {
	usualPorts := map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080"}
	for _, value := range []string{p.config.HTTPProxy, p.config.HTTPSProxy} {
		if u := parse(value); u.Host != "" {
			addresses = append(addresses, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), usualPorts[u.Scheme])))
		}
	}
	return slices.Compact(addresses)
}

// Build is what decides about the proxy of one build.
type Build struct {
	// Args are its build arguments. ExtraHosts are the entries for its /etc/hosts, each like NAME:ADDRESS.
	Args       map[string]string
	ExtraHosts []string
	// IsDeployers is set if its user must not learn the node's passwords.
	IsDeployers bool
}

// Variables returns the variables for the steps of a build, by their upper-case names, and a note for its user. Both
// are empty if the build names a proxy itself, even an empty one.
func (p BuildProxy) Variables(b Build) (variables map[string]string, note string) {
	const ownProxy = "pass another with the build arguments http_proxy and https_proxy"
	plain, secure := parse(p.config.HTTPProxy), parse(p.config.HTTPSProxy)
	switch {
	case slices.ContainsFunc([]string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"}, b.sets):
		return nil, ""
	case p.onLoopback:
		return nil, "builds cannot reach the node's HTTP proxy, because it has a loopback address: give the node " +
			"another address of it, or " + ownProxy
	case p.config.HTTPProxy == "":
		return nil, ""
	case b.IsDeployers && strings.Contains(p.config.HTTPProxy+p.config.HTTPSProxy, "@"):
		return nil, "a deployer's RUN steps do not get the node's HTTP proxy, because it has a password: " + ownProxy
	}
	variables = map[string]string{"HTTP_PROXY": p.config.HTTPProxy}
	if secure.Host != "" {
		variables["HTTPS_PROXY"] = p.config.HTTPSProxy
	}
	if !b.sets("NO_PROXY") {
		variables["NO_PROXY"] = b.exceptions(p.config.NoProxy)
	}
	return variables, "steps use the node's HTTP proxy, " + plain.Host
}

func (b Build) sets(name string) bool {
	_, upper := b.Args[name]
	_, lower := b.Args[strings.ToLower(name)]
	return upper || lower
}

// exceptions adds to a node's NO_PROXY the names that mean something else to the proxy than to a step.
func (b Build) exceptions(node string) string {
	if node == "*" { // most programs know it only as the whole value
		return node
	}
	names := []string{"localhost", "127.0.0.1"}
	for _, entry := range b.ExtraHosts {
		name, _, _ := strings.Cut(entry, ":")
		names = append(names, name)
	}
	return strings.TrimSuffix(strings.Join(append(names, node), ","), ",")
}

// parse reads the value of a variable, which may lack the scheme. An invalid one has no host.
func parse(proxy string) *url.URL {
	if !strings.Contains(proxy, "://") {
		proxy = "http://" + proxy
	}
	u, err := url.Parse(proxy)
	if err != nil {
		return &url.URL{}
	}
	return u
}

func isLoopback(host string) bool {
	a, _ := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || a.IsLoopback() || a.IsUnspecified()
}
