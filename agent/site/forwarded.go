package site

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Values of headers that all requests share.
var (
	protoHTTP, portHTTP   = []string{"http"}, []string{"80"}
	protoHTTPS, portHTTPS = []string{"https"}, []string{"443"}
	noAgent               = []string{""} // keeps net/http from sending its own
)

// outgoing returns the request for a task.
func (e *exchange) outgoing(ctx context.Context) *http.Request {
	target := *e.in.URL
	target.Scheme, target.Host = "http", "task" // each task has its own connections
	target.User = nil
	h := make(http.Header, len(e.in.Header)+6)
	out := e.in.WithContext(ctx)
	out.URL, out.Header = &target, h
	out.Body, out.Trailer = nil, nil
	out.Close = false
	copyEndToEnd(h, e.in.Header)
	if httpguts.HeaderValuesContainsToken(e.in.Header["Te"], "trailers") {
		h["Te"] = []string{"trailers"} // gRPC needs it
	}
	// The requests in a tunnel of HTTP/2 would pass no route and no password.
	if to := upgradeOf(e.in.Header); to != "" && !strings.Contains(strings.ToLower(to), "h2") {
		h["Connection"], h["Upgrade"] = []string{"Upgrade"}, []string{to}
	}
	if h["User-Agent"] == nil {
		h["User-Agent"] = noAgent
	}
	if e.body != nil {
		out.Body = e.body
		if e.site.http2(e.in) && !e.body.http1 && e.in.ContentLength < 0 {
			e.body.stall = 0 // a stream of gRPC
		}
	}
	if e.body == nil || e.site.H2C || !e.in.ProtoAtLeast(1, 1) {
		delete(h, "Expect") // otherwise the task decides whether the client sends its body
	}
	delete(h, "Proxy") // CGI would make it HTTP_PROXY
	e.setForwarded(h)
	if e.site.Strip {
		strip(out.URL, e.site.Path)
		h.Set("X-Forwarded-Prefix", e.site.Path)
	}
	if e.site.Auth != "" {
		delete(h, "Authorization")
		h.Set("X-Forwarded-User", e.user)
	}
	e.site.options.setRequestHeaders(out, e.granted)
	return out
}

// strip takes a prefix off a URL's path.
func strip(u *url.URL, prefix string) {
	u.Path = cmp.Or(strings.TrimPrefix(u.Path, prefix), "/")
	u.RawPath = strings.TrimPrefix(u.RawPath, prefix) // it is ignored unless it matches Path
	if !strings.HasPrefix(u.RawPath, "/") {
		u.RawPath = "" // in a redirect, "%2F" at its beginning would continue the host
	}
}

// setForwarded tells the task who the client is, and what it has asked for. Only a trusted proxy can change that.
func (e *exchange) setForwarded(h http.Header) {
	delete(h, "Forwarded")
	for name := range h {
		if aboutClient(name) && (!e.trusted || strings.Contains(name, "_")) {
			delete(h, name)
		}
	}
	proto, port := protoHTTP, portHTTP
	if e.secure() {
		proto, port = protoHTTPS, portHTTPS
	}
	if _, named := splitHost(e.in.Host); named != "" {
		port = []string{named}
	}
	h["X-Forwarded-For"], h["X-Real-Ip"] = e.conn.from, e.conn.from
	h["X-Forwarded-Proto"] = proto
	h["X-Forwarded-Host"] = []string{e.in.Host}
	if h["X-Forwarded-Port"] == nil {
		h["X-Forwarded-Port"] = port
	}
	if !e.trusted {
		return
	}
	h.Set("X-Forwarded-For", strings.Join(slices.Concat(e.in.Header["X-Forwarded-For"], e.conn.from), ", "))
	h.Set("X-Real-Ip", e.clientAddr().String())
	if host := e.in.Header["X-Forwarded-Host"]; host != nil {
		h["X-Forwarded-Host"] = host
	}
}

// aboutClient reports whether a header is one in which proxies describe the client. Many frameworks take "_" for "-".
func aboutClient(name string) bool {
	if name == "" || name[0] != 'X' {
		return false
	}
	name = withHyphens(name)
	return strings.HasPrefix(name, "X-Forwarded-") || name == "X-Real-Ip"
}

// secure reports whether the client has used HTTPS, here or at a trusted proxy.
func (e *exchange) secure() bool {
	if e.trusted {
		if proto, _, _ := strings.Cut(e.in.Header.Get("X-Forwarded-Proto"), ","); proto != "" {
			return strings.EqualFold(proto, "https") || strings.EqualFold(proto, "wss")
		}
	}
	return e.in.TLS != nil
}

// clientAddr returns the last address on the request's path that is no trusted proxy.
func (e *exchange) clientAddr() netip.Addr {
	addr := e.conn.addr
	if !e.trusted {
		return addr
	}
	for _, text := range slices.Backward(strings.Split(strings.Join(e.in.Header["X-Forwarded-For"], ","), ",")) {
		before, err := parseForwardedAddr(strings.TrimSpace(text))
		if err != nil || !e.routes.trusts(addr) {
			break
		}
		addr = before.Unmap().WithZone("")
	}
	return addr
}

// isTask reports whether the client is a task. As a trusted proxy, a task reports other clients.
func (e *exchange) isTask() bool { return e.conn.fromTask && e.clientAddr() == e.conn.addr }

// parseForwardedAddr reads an entry of X-Forwarded-For. Some load balancers write it with a port.
func parseForwardedAddr(text string) (netip.Addr, error) {
	if addr, err := netip.ParseAddr(text); err == nil {
		return addr, nil
	}
	withPort, err := netip.ParseAddrPort(text)
	return withPort.Addr(), err
}
