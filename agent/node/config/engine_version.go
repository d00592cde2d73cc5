package config

import (
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/docker/docker/api"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// renegotiator keeps a client working when its engine is replaced by one that refuses the negotiated API version, as
// Docker 29 may after 20.10. Docker's client negotiates only once, and cannot be changed while it is in use.
type renegotiator struct {
	next    http.RoundTripper
	version atomic.Pointer[string] // nil until the engine has refused the client's own
}

var pathVersion = lazyregexp.New(`/v(1\.\d+)/`)

// RoundTrip repeats a request that the engine has refused, if its answer calls for another version.
func (t *renegotiator) RoundTrip(r *http.Request) (*http.Response, error) {
	match := pathVersion.FindStringSubmatch(r.URL.Path)
	if match == nil {
		return t.next.RoundTrip(r)
	}
	in := func(version string) *http.Request {
		out := r.Clone(r.Context())
		out.URL.Path = strings.Replace(r.URL.Path, match[0], "/v"+version+"/", 1)
		return out
	}
	sent := match[1]
	if v := t.version.Load(); v != nil {
		sent = *v
	}
	resp, err := t.next.RoundTrip(in(sent))
	if err != nil || resp.StatusCode != http.StatusBadRequest {
		return resp, err
	}
	best := resp.Header.Get("Api-Version")
	if versions.GreaterThan(best, api.DefaultVersion) {
		best = api.DefaultVersion
	}
	if best == "" || best == sent {
		return resp, nil
	}
	t.version.Store(&best)
	again := in(best)
	if r.Body != nil && r.Body != http.NoBody {
		if r.GetBody == nil {
			return resp, nil // a stream cannot be sent twice
		}
		if again.Body, err = r.GetBody(); err != nil {
			return resp, nil
		}
	}
	_ = resp.Body.Close()
	return t.next.RoundTrip(again)
}
