package config

import (
	"net/http"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// shutdownGuard keeps a client from creating and starting containers on an engine that is shutting down.
//
// Docker 20.10 then accepts no connections, but serves the open ones until its process ends. A container that it
// mounts that late may stay mounted, and cannot be removed after the restart. So these requests get a new connection
// each. All others reuse theirs, so that the node can still learn how its tasks have ended.
type shutdownGuard struct {
	next  http.RoundTripper
	fresh http.RoundTripper // never reuses a connection
}

// newShutdownGuard returns a guard in front of next. Its new connections have the settings of base.
func newShutdownGuard(next http.RoundTripper, base *http.Transport) shutdownGuard {
	fresh := base.Clone()
	fresh.DisableKeepAlives = true
	return shutdownGuard{next: next, fresh: fresh}
}

var createOrStart = lazyregexp.New(`/containers/(create|[^/]+/start)$`)

// RoundTrip implements http.RoundTripper.
func (g shutdownGuard) RoundTrip(r *http.Request) (*http.Response, error) {
	if createOrStart.MatchString(r.URL.Path) {
		return g.fresh.RoundTrip(r)
	}
	return g.next.RoundTrip(r)
}
