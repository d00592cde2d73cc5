package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// authPatience is how long the whole answer of an authentication service may take, unless the site with auth-url
	// has a timeout.
	authPatience = 30 * time.Second
	// maxAuthBody limits the body of that answer, in bytes.
	maxAuthBody = 256 << 10
)

// ownHeaders describe one message or one connection, so they pass neither to an authentication service nor back.
var ownHeaders = []string{
	"Connection", "Content-Length", "Expect", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding",
	"Upgrade",
}

// unaskedHeaders would make an authentication service judge another request, or answer for the task's content.
var unaskedHeaders = []string{
	"Forwarded", "Proxy", "X-Original-Method", "X-Original-Uri", "X-Original-Url",
	"If-Match", "If-Modified-Since", "If-None-Match", "If-Range", "If-Unmodified-Since", "Range",
}

// forwardAuth is the authentication service of a site.
type forwardAuth struct {
	url *url.URL
	// to is the site whose tasks are asked. If there is none, err says why.
	to  *site
	err error
	// byName is set if url names the service instead of the site.
	byName  bool
	headers []string
}

// prepareAuth finds the authentication service of each site in asking. An inherited URL means what it does in the stack
// that has written it.
func (rs *routes) prepareAuth(asking []*site) {
	sites, all := rs.servedSites()
	for _, s := range asking {
		i, byName, err := s.FindAuthSite(s.guards.authURL.stack, all)
		a := &forwardAuth{err: err, byName: byName, headers: s.AuthHeaders.List()}
		s.options.auth = a
		if err == nil {
			a.to = sites[i]
			a.url, a.err = url.Parse(s.AuthURL)
		}
	}
}

// askAuth reports whether the site's authentication service admits the request. If not, it answers.
func (e *exchange) askAuth() bool {
	a := e.site.options.auth
	if a.to != nil {
		g, err := e.passGate(a.to)
		if err != nil {
			e.fail(fmt.Errorf("authentication: %w", err))
			return false
		}
		defer g.Leave()
	}

	ctx, cancel := context.WithTimeout(e.in.Context(), cmp.Or(e.site.guards.authURL.Timeout, authPatience))
	defer cancel()
	resp, text, err := a.ask(ctx, e)
	if err != nil {
		e.err = fmt.Errorf("authentication: %w", err)
		switch {
		case e.in.Context().Err() != nil:
			e.fail(e.err)
		case ctx.Err() != nil:
			e.page(http.StatusGatewayTimeout)
		case a.err != nil || errors.Is(err, errNoTask):
			e.page(http.StatusServiceUnavailable)
		default:
			e.page(http.StatusBadGateway)
		}
		return false
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		e.granted = resp.Header
		return true
	}
	h := e.Header()
	for name, values := range resp.Header {
		if !slices.Contains(ownHeaders, name) {
			h[name] = values
		}
	}
	a.resolveLocation(h)
	h.Set("Content-Length", strconv.Itoa(len(text)))
	e.WriteHeader(resp.StatusCode)
	_, _ = e.Write(text)
	return false
}

// resolveLocation makes a relative Location in the service's answer absolute. The client would look for it on the
// protected host. The name of a service means nothing to clients, so then it stays as it is.
func (a *forwardAuth) resolveLocation(h http.Header) {
	if a.byName || h["Location"] == nil {
		return
	}
	if to, err := url.Parse(h.Get("Location")); err == nil && !to.IsAbs() {
		h.Set("Location", a.url.ResolveReference(to).String())
	}
}

// ask returns the final answer to a request, and its body.
func (a *forwardAuth) ask(ctx context.Context, e *exchange) (*http.Response, []byte, error) {
	if a.err != nil {
		return nil, nil, a.err
	}
	target := *a.url
	target.Scheme, target.Host = "http", "task"
	r := (&http.Request{Method: http.MethodGet, URL: &target, Host: a.url.Host, Header: e.question()}).WithContext(ctx)
	if !a.byName {
		a.to.options.setRequestHeaders(r, nil)
	}
	resp, _, err := a.to.roundTrip(r, nil)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode < http.StatusOK {
		return nil, nil, fmt.Errorf("the answer has status %d", resp.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAuthBody+1))
	if len(text) > maxAuthBody {
		err = fmt.Errorf("the answer has more than %d KiB", maxAuthBody>>10)
	}
	return resp, text, err
}

// question returns the header that describes the request to an authentication service. The service's rules depend on
// the host, the path and the client's address, so the node sets these itself: a CDN passes on whatever a client claims.
func (e *exchange) question() http.Header {
	h := http.Header{"User-Agent": {""}} // or net/http would send its own
	for name, values := range e.in.Header {
		if !aboutClient(name) && !slices.Contains(ownHeaders, name) &&
			!slices.Contains(unaskedHeaders, withHyphens(name)) {
			h[name] = values
		}
	}
	host, port := splitHost(e.in.Host)
	if !e.site.Wildcard() || !strings.HasSuffix(host, e.site.Host[1:]) {
		host = e.site.Host // a default site gets requests for any host
	}
	if port != "" {
		host += ":" + port
	}
	h["X-Forwarded-Proto"] = protoHTTP
	if e.secure() {
		h["X-Forwarded-Proto"] = protoHTTPS
	}
	client := []string{e.clientAddr().String()}
	h["X-Forwarded-For"], h["X-Real-Ip"] = client, client
	h.Set("X-Forwarded-Method", e.in.Method)
	h.Set("X-Forwarded-Host", host)
	h.Set("X-Forwarded-Uri", e.in.URL.RequestURI())
	return h
}
