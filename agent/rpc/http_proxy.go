package rpc

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"

	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/internal/proxyenv"
)

// HTTPProxy is the HTTP proxy through which managers are reached. Proxies often allow port 443 only. The zero value is
// none.
type HTTPProxy struct {
	URL     string `json:"url,omitempty"` // may have a name and a password
	Without string `json:"without,omitempty"`
}

// ErrProxy: the HTTP proxy does not answer, or makes no connection.
var ErrProxy = errors.New("the HTTP proxy")

// ProxyFromEnvironment returns the proxy of HTTPS_PROXY, and the addresses of NO_PROXY that need none. It is not set if
// there is no such variable.
func ProxyFromEnvironment() (p HTTPProxy, set bool) {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy"} {
		if _, ok := os.LookupEnv(name); ok {
			env := httpproxy.FromEnvironment()
			return HTTPProxy{URL: env.HTTPSProxy, Without: env.NoProxy}, true
		}
	}
	return HTTPProxy{}, false
}

// String returns the proxy without its password.
func (p HTTPProxy) String() string {
	if u, err := url.Parse(p.URL); err == nil && proxyenv.CheckURL(p.URL) == nil {
		return u.Redacted()
	}
	return "(not a URL)"
}

// DialTCP connects to a node, as DialNode does with the HTTP proxy of the environment.
func DialTCP(ctx context.Context, network, addr string) (net.Conn, error) {
	p, _ := ProxyFromEnvironment()
	return p.DialNode(ctx, network, addr)
}

// proxyFor returns nil if an address needs no proxy.
func (p HTTPProxy) proxyFor(addr string) (*url.URL, error) {
	choose := (&httpproxy.Config{HTTPSProxy: p.URL, NoProxy: p.Without}).ProxyFunc()
	return choose(&url.URL{Scheme: "https", Host: addr})
}

// DialContext connects to an address, through the proxy unless the address needs none.
func (p HTTPProxy) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	proxy, err := p.proxyFor(addr)
	if err != nil {
		return nil, fmt.Errorf("HTTPS_PROXY: %w", withoutPassword(err))
	}
	d := net.Dialer{Timeout: dialTimeout}
	if proxy == nil {
		return d.DialContext(ctx, network, addr)
	}
	if err := proxyenv.CheckURL(p.URL); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrProxy, err)
	}
	c, err := d.DialContext(ctx, network, proxyAddr(proxy))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrProxy, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	if proxy.Scheme == "https" {
		c = tls.Client(c, &tls.Config{ServerName: proxy.Hostname(), MinVersion: tls.VersionTLS12})
	}
	err = connectThrough(c, proxy, addr)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("%w %s: %w", ErrProxy, proxy.Redacted(), err)
	}
	return c, nil
}

// withoutPassword leaves out the proxy's URL, which may have a password.
func withoutPassword(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return errors.New("not the URL of a proxy")
}

func proxyAddr(u *url.URL) string {
	port := u.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[u.Scheme]
	}
	return net.JoinHostPort(u.Hostname(), port)
}

// connectThrough has a proxy connect c to an address (RFC 9110, CONNECT).
func connectThrough(c net.Conn, proxy *url.URL, addr string) error {
	req := &http.Request{
		Method: http.MethodConnect,
		URL:    &url.URL{Opaque: addr},
		Host:   addr,
		Header: http.Header{},
	}
	if u := proxy.User; u != nil {
		password, _ := u.Password()
		basic := http.Request{Header: http.Header{}}
		basic.SetBasicAuth(u.Username(), password)
		req.Header.Set("Proxy-Authorization", basic.Header.Get("Authorization"))
	}
	if err := req.Write(c); err != nil {
		return err
	}
	in := bufio.NewReader(c)
	resp, err := http.ReadResponse(in, req)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("it refuses a connection to %s: %s", addr, resp.Status)
	}
	if in.Buffered() > 0 {
		return errors.New("it sends more than its answer")
	}
	return nil
}
