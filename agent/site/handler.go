package site

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// challengePath is where a CA asks for the answer to an HTTP-01 challenge (RFC 8555, 8.3).
const challengePath = "/.well-known/acme-challenge/"

// serve answers a request.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	s.handlers.Add(1)
	defer s.handlers.Add(-1)
	e := &exchange{ResponseWriter: w, server: s, routes: s.routes.Load(), in: r, began: time.Now()}
	e.conn = r.Context().Value(connKey{}).(*conn)
	if r.ProtoMajor == 2 {
		e.conn.isHTTP2.Store(true)
	}
	e.trusted = e.routes.trusts(e.conn.addr)
	defer e.finish()
	s.countRequest(e.routes)
	e.limitBody()
	name, port := splitHost(r.Host)
	host := e.routes.orDefault(name)
	e.site = e.routes.find(host, r.URL.Path)
	if token, ok := strings.CutPrefix(r.URL.Path, challengePath); ok && s.cfg.Keys != nil {
		if answer, ok := s.cfg.Keys.Token(name, token); ok {
			e.text(http.StatusOK, answer)
			return
		}
	}
	switch {
	case r.URL.Path == healthPath:
		e.health(name)
	case !e.reserve():
		e.refuse()
	case e.site == nil:
		e.page(http.StatusNotFound)
	case r.Method == http.MethodConnect:
		e.page(http.StatusMethodNotAllowed)
	case e.malformed(name, port), e.routes.ambiguous(host, r.URL.Path, e.site):
		e.page(http.StatusBadRequest)
	case e.site.options != nil && !e.admit(): // admit has answered
	case e.site.Redirect != "" || e.needsHTTPS():
		e.redirect(name, port)
	case e.site.Auth != "" && !e.authorize(): // authorize has answered
	case e.site.options != nil:
		e.proxyWithOptions()
	default:
		e.proxy()
	}
}

// malformed reports whether the request's target, or the name or port in its Host header, is invalid.
func (e *exchange) malformed(name, port string) bool {
	if e.in.URL.Opaque != "" || strings.Trim(port, "0123456789") != "" {
		return true
	}
	return name != e.site.Host && !validHost(name)
}

// needsHTTPS reports whether the client has used plain HTTP for a site with HTTPS.
func (e *exchange) needsHTTPS() bool { return !e.site.HTTP && !e.secure() }

// splitHost returns the name in a Host header as a sitespec.Site has it, and the port, if any.
func splitHost(header string) (host, port string) {
	host, port, _ = strings.Cut(header, ":")
	if end := strings.IndexByte(header, ']'); end > 0 && header[0] == '[' { // an IPv6 address
		host, port = header[:end+1], strings.TrimPrefix(header[end+1:], ":")
	}
	return strings.ToLower(strings.TrimSuffix(host, ".")), port
}

// validHost reports whether a result of splitHost is a name, an address or empty. A wildcard or a default site takes
// nothing else: frameworks read "admin.example.org,x" as the host of another site, which may be protected.
func validHost(name string) bool {
	if inner, ok := strings.CutPrefix(name, "["); ok {
		return strings.Trim(inner, "0123456789abcdef:.") == "]"
	}
	return strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == "" && strings.Trim(name, ".") == name
}

// redirect sends the client to HTTPS, or to the host of the option redirect, in one step. name and port are from the
// client's Host header. A client that named no port reached the default port, perhaps through a router, so the new URL
// names no port either.
func (e *exchange) redirect(name, port string) {
	host, target := e.site.Host, *e.in.URL
	to := e.site
	if e.site.Redirect != "" {
		host = e.site.Redirect
		if e.site.Strip {
			strip(&target, e.site.Path)
		}
		if own := e.routes.find(host, target.Path); own != nil {
			to = own
		}
	} else if e.site.Wildcard() {
		host = name
	}
	wouldLoop := host == name && e.site.Redirect != ""
	if host == "" || wouldLoop {
		e.page(http.StatusNotFound)
		return
	}
	// A trusted proxy that terminates TLS for this site is assumed to do so for the target, too.
	secure := e.secure()
	proxyEndedTLS := secure && e.trusted && e.in.Header.Get("X-Forwarded-Proto") != ""
	plain := to.HTTP && !proxyEndedTLS
	scheme := "https://"
	swarmPort, usualPort := e.routes.settings.HTTPSPort, uint16(443)
	if plain {
		scheme = "http://"
		swarmPort, usualPort = e.routes.settings.HTTPPort, 80
	}
	switch {
	case port == "":
	case host != name && e.routes.sitesOf(host) == nil: // another server has its own ports
	case secure != plain: // the scheme stays
		host += ":" + port
	case swarmPort != usualPort:
		host += ":" + strconv.Itoa(int(swarmPort))
	}
	e.Header().Set("Location", scheme+host+target.RequestURI())
	e.page(http.StatusPermanentRedirect)
}

// page answers with a status and its name. It says nothing about the swarm.
func (e *exchange) page(status int) {
	if e.overloaded() {
		e.Header().Set("Retry-After", retryAfter)
	}
	e.text(status, strconv.Itoa(status)+" "+http.StatusText(status)+"\n")
}

func (e *exchange) text(status int, text string) {
	h := e.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("Content-Length", strconv.Itoa(len(text)))
	if status != http.StatusPermanentRedirect {
		h.Set("Cache-Control", "no-store")
	}
	e.WriteHeader(status)
	_, _ = io.WriteString(e, text)
}

// logRequest writes a line of the access log. It leaves out the query, which often has tokens.
func (e *exchange) logRequest() {
	args := []any{
		"site", e.site.Route(), "addr", e.clientAddr().String(), "method", reason.Clip(e.in.Method, 32),
		"path", reason.Clip(e.in.URL.EscapedPath(), 1024), "status", e.status, "bytes", e.written,
		"dur", time.Since(e.began),
	}
	if e.task != nil {
		args = append(args, "task", e.task.id)
	}
	if e.err != nil {
		args = append(args, "err", reason.Clip(e.err.Error(), 256))
	}
	e.server.cfg.Logger.Info("request", args...)
}
