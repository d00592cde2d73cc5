package site

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// probeTimeout is how long a task may take to begin its response to a probe.
	probeTimeout = 10 * time.Second
	// probeName is the User-Agent of probes, and takes the place of the "*" in a wildcard host.
	probeName = "meshswarm-probe"
)

// Probe sends a task of this node a GET for a site's host and path, as the proxy would send a visitor's. It returns ""
// for a status below 500, and otherwise a state.ProbeResult's Failure. That quotes nothing that the task has sent, and
// is the same for the same cause. The site's guards do not apply, and its counters and log do not see the request.
func Probe(
	ctx context.Context, dial func(context.Context, netip.AddrPort) (net.Conn, error), addr netip.Addr,
	of sitespec.Site,
) (failure string) {
	ctx, cancel := lag.Process.WithTimeout(ctx, probeTimeout)
	defer cancel()
	t := &task{addr: netip.AddrPortFrom(addr, of.Port), cfg: &Config{
		Budget: budget.New(0), // for the windows of HTTP/2, which stay narrow
		Dial:   func(ctx context.Context, _ netip.Addr, at netip.AddrPort) (net.Conn, error) { return dial(ctx, at) },
	}}
	defer t.closeAll()
	s := &site{Site: &of}
	s.options = newOptions(s, nil)
	request := s.probeRequest(ctx)
	p := s.protocol(t, request)
	const fresh = true
	resp, err := t.roundTrip(request, p, fresh, time.Now())
	mayNeedHTTP2 := p.tls && !p.http2
	if err != nil && ctx.Err() == nil && mayNeedHTTP2 {
		p.http2 = true // a gRPC server speaks nothing else, and the proxy chooses by the client's request
		if second, secondErr := t.roundTrip(s.probeRequest(ctx), p, fresh, time.Now()); secondErr == nil {
			resp, err = second, nil
		}
	}
	if err != nil {
		return probeFailure(ctx, err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode < http.StatusInternalServerError {
		return ""
	}
	return strings.TrimSpace(fmt.Sprint(resp.StatusCode, " ", http.StatusText(resp.StatusCode)))
}

// probeRequest returns the request that a task gets for a visitor of the site's own URL.
func (s *site) probeRequest(ctx context.Context) *http.Request {
	in := &http.Request{
		Method: http.MethodGet, Host: strings.Replace(s.Host, "*", probeName, 1),
		URL: &url.URL{Path: cmp.Or(s.Path, "/")}, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"User-Agent": {probeName}, "Accept": {"*/*"}},
	}
	if !s.HTTP {
		in.TLS = &tls.ConnectionState{}
	}
	// The address is reserved for documentation (RFC 5737). Applications may give privileges to a local one.
	e := &exchange{in: in, site: s, conn: &conn{from: []string{"192.0.2.1"}}}
	out := e.outgoing(ctx)
	if s.Auth != "" {
		out.Header.Del("X-Forwarded-User") // nobody has logged in
	}
	return out
}

func probeFailure(ctx context.Context, err error) string {
	_, noTLS := errors.AsType[handshakeError](err)
	_, unsent := errors.AsType[dialError](err)
	switch {
	case ctx.Err() != nil, timedOut(err):
		return state.NoResponse
	case noTLS:
		return "the TLS handshake failed"
	case unsent:
		return "no connection"
	}
	return "the connection ended without a valid response"
}

// closeAll closes the task's connections, even those with a request, and refuses new ones.
func (t *task) closeAll() {
	t.gone.Store(true)
	t.mu.Lock()
	conns := slices.Collect(maps.Keys(t.conns))
	t.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
	}
}
