package imagestore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/retryafter"
)

const (
	// How many bytes are read of an error, and of an answer with a token. The library reads and prints whole bodies.
	maxError = 4 << 10
	maxToken = 64 << 10
	// lookupTime limits the search for a registry's addresses. Behind a proxy there may be no name server.
	lookupTime = 2 * time.Second
)

// lookup is a variable, so that tests can resolve their own host names.
var lookup = net.DefaultResolver.LookupNetIP

// isInsecure reports whether a registry may have no valid certificate, by Docker's rules: the list has its host and
// port, or one of its addresses is this machine's or in a network of the list.
func isInsecure(ctx context.Context, host string, list []string) bool {
	bare := (&url.URL{Host: host}).Hostname()
	if bare == "localhost" || slices.Contains(list, host) {
		return true
	}
	return slices.ContainsFunc(addressesOf(ctx, host), func(a netip.Addr) bool {
		return a.Unmap().IsLoopback() || slices.ContainsFunc(list, func(l string) bool {
			network, err := netip.ParsePrefix(l)
			return err == nil && network.Contains(a.Unmap())
		})
	})
}

// addressesOf returns the addresses of a registry's host, which may have a port.
func addressesOf(ctx context.Context, host string) []netip.Addr {
	bare := (&url.URL{Host: host}).Hostname()
	if addr, err := netip.ParseAddr(bare); err == nil {
		return []netip.Addr{addr}
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	addrs, _ := lookup(ctx, "ip", bare) // the connection reports it
	return addrs
}

// wire carries all requests to a registry and its token server, below the library that logs in.
type wire struct {
	http.RoundTripper
	host, path string // the path comes before /v2/
	insecure   bool
	patience   time.Duration
}

// backoff has the pauses between the tries of a request. They grow, and are random, so that the pulls of a stack and
// of several nodes do not collide again.
type backoff struct {
	until time.Time
	// least is how often the request is repeated even if the tries themselves use up the time.
	least, tries int
}

func newBackoff(patience time.Duration, least int) *backoff {
	return &backoff{until: time.Now().Add(patience), least: least}
}

// next returns the pause before another try, and whether there is one. asked is the pause that the server wants.
func (b *backoff) next(asked time.Duration) (time.Duration, bool) {
	growing := ctxtime.Backoff{First: 3 * retryDelay / 2, Max: 24 * retryDelay, Jitter: 2.0 / 3}
	left := max(0, time.Until(b.until))
	pause := min(growing.Pause(b.tries), max(left, retryDelay))
	b.tries++
	return max(asked, pause), asked <= left && (left > 0 || b.tries <= b.least)
}

// again pauses after an error, and reports whether the request should be repeated.
func (b *backoff) again(ctx context.Context) bool {
	pause, ok := b.next(0)
	return ok && ctxtime.Sleep(ctx, pause) == nil
}

// RoundTrip repeats a request that a server is too busy for, and limits what is read of the answer.
func (t wire) RoundTrip(r *http.Request) (*http.Response, error) {
	r, err := t.withoutAlias(r)
	if err != nil {
		return nil, err
	}

	// The library would try it without TLS for private addresses, which Docker does not.
	if r.URL.Host == t.host && r.URL.Scheme != "https" && !t.insecure {
		return nil, fmt.Errorf("the registry %s has no TLS, and is none of the insecure registries", t.host)
	}
	if r.URL.Host == t.host && r.URL.Path == "/v2/" {
		r = r.Clone(r.Context())
		r.URL.Path = t.path + r.URL.Path
	}
	// A failed HEAD of a manifest is followed by a GET, and a failed upload by the question whether the registry has
	// stored the blob nevertheless.
	probesManifest := r.Method == http.MethodHead && r.Header.Get("Accept") == manifestTypes
	uploadsBlob := r.Method == http.MethodPut && r.URL.Query().Has("digest")
	once := probesManifest || uploadsBlob
	for pauses := newBackoff(t.patience, maxTries); ; {
		if r.GetBody != nil { // also for the first try: the library repeats a request whose token has expired
			body, err := r.GetBody()
			if err != nil {
				return nil, err
			}
			r = r.Clone(r.Context())
			r.Body = body
		}
		resp, err := t.RoundTripper.RoundTrip(r)
		if err != nil {
			return nil, err
		}
		t.aliasTokenServer(r.Context(), resp.Header)

		wait, again := pauses.next(retryafter.Pause(resp.Header, time.Now()))
		if !busy(resp.StatusCode) || once || !again {
			if busy(resp.StatusCode) {
				resp.Body = withoutPage(resp.Body)
			}
			if resp.StatusCode >= http.StatusMultipleChoices {
				resp.Body = limit(resp.Body, maxError)
			} else if r.Header.Get("Accept") == "" { // requests for manifests and blobs have it
				resp.Body = limit(resp.Body, maxToken)
			}
			return resp, nil
		}
		_ = resp.Body.Close()
		if err := ctxtime.Sleep(r.Context(), wait); err != nil {
			return nil, err
		}
	}
}

// withoutPage empties a body that is a proxy's error page, whose markup says no more than its status.
func withoutPage(body io.ReadCloser) io.ReadCloser {
	text, _ := io.ReadAll(io.LimitReader(body, maxError)) // the status is the error
	_ = body.Close()
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("<")) {
		text = nil
	}
	return io.NopCloser(bytes.NewReader(text))
}

func limit(body io.ReadCloser, n int64) io.ReadCloser {
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(body, n), body}
}

// busy reports whether an HTTP status is temporary, so that repeating the request may succeed.
func busy(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusTooManyRequests ||
		status == http.StatusRequestTimeout
}
