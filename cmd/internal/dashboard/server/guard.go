package server

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// policy allows the page's own files and requests, and nothing else. With trusted types and no policy for them, no
// script can turn a text into markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; " +
	"form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'; " +
	"connect-src 'self' ws://"

// guard refuses requests that name another host, as after DNS rebinding, and those of other pages.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		defer s.requests.Done()
		h := w.Header()
		h.Set("Content-Security-Policy", policy+s.host)
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "same-origin") // with no-referrer, a browser may send the Origin "null"
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		if r.ContentLength != 0 { // also limits the wait for a body that nobody reads
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(headerTimeout))
		}
		origin := r.Header.Get("Origin")
		// Browsers leave the Origin out only when they read from the same origin, or navigate.
		reads := (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.Header.Get("Upgrade") == ""
		switch {
		case r.Host != s.host:
			http.Error(w, "the dashboard answers only as http://"+s.host, http.StatusMisdirectedRequest)
		case origin != "http://"+s.host && (origin != "" || !reads):
			http.Error(w, "the dashboard answers only its own page", http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// private requires the key of a session.
func (s *Server) private(next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.sessions.has(credential(r)) {
			http.Error(w, "no session: open a new link of `meshswarm dashboard`", http.StatusUnauthorized)
			return
		}
		next(w, r)
	})
}

// credential returns the token or key of a request. A page can set only one header of a WebSocket.
func credential(r *http.Request) string {
	if key, ok := strings.CutPrefix(r.Header.Get("Sec-WebSocket-Protocol"), terminalProtocol+", "); ok {
		return key
	}
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
}

// openSession spends a token, and answers with the session's key.
func (s *Server) openSession(w http.ResponseWriter, r *http.Request) {
	key, ok := s.sessions.spend(credential(r))
	if !ok {
		http.Error(w, "this link has already been used, or has expired", http.StatusUnauthorized)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(key)
}
