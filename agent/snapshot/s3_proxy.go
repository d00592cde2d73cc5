package snapshot

import (
	"net/http"
	"net/url"
	"sync/atomic"

	"golang.org/x/net/http/httpproxy"
)

// keptProxy replaces HTTPS_PROXY and NO_PROXY. Like them and s3Client, it belongs to the process.
var keptProxy atomic.Pointer[httpproxy.Config]

// UseProxy sets the proxy for stores with TLS, and the addresses that need none. A node that starts at boot has them
// on its disk, and not in its environment. An empty proxy leaves the choice to the environment.
func UseProxy(proxy, without string) {
	keptProxy.Store(&httpproxy.Config{HTTPSProxy: proxy, NoProxy: without})
}

func proxyFor(r *http.Request) (*url.URL, error) {
	if kept := keptProxy.Load(); kept != nil && kept.HTTPSProxy != "" && r.URL.Scheme == "https" {
		return kept.ProxyFunc()(r.URL)
	}
	return http.ProxyFromEnvironment(r)
}
