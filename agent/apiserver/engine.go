package apiserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
)

const (
	// versionTTL is how long the engine's API version is cached: an engine may be upgraded while the node runs.
	versionTTL = 30 * time.Second
	// engineTimeout limits this program's own requests to the engine; proxied requests have no limit.
	engineTimeout = 10 * time.Second
	// maxEngineAnswer limits responses that are read as a whole.
	maxEngineAnswer = 64 << 20
)

// engine is the node's container engine as an HTTP server.
type engine struct {
	host      string // as users write it: unix:///var/run/docker.sock
	transport *http.Transport
	log       *slog.Logger

	mu       sync.Mutex
	last     pingResult
	lastPing time.Time
}

// pingResult has the engine's API version, the version of its builder, and its oldestVersion once that is known.
type pingResult struct {
	version, builder, oldest string
	// podman is Podman's own version, and "" for other engines.
	podman string
}

func newEngine(c *client.Client, log *slog.Logger) *engine {
	dial := c.Dialer()
	return &engine{host: c.DaemonHost(), log: log, transport: &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableCompression:  true,
		MaxIdleConnsPerHost: 8,
		IdleConnTimeout:     time.Minute,
	}}
}

func (e *engine) close() { e.transport.CloseIdleConnections() }

// unreachable returns the error for an engine that does not answer.
func (e *engine) unreachable(err error) error {
	return apierr.Unavailable("the container engine at %s does not answer: %w", e.host, err)
}

// ping returns the engine's versions, from the cache if they are recent.
func (e *engine) ping(ctx context.Context) (pingResult, error) {
	e.mu.Lock()
	p, asked := e.last, e.lastPing
	e.mu.Unlock()
	if p.version != "" && time.Since(asked) < versionTTL {
		return p, nil
	}
	resp, err := e.do(ctx, http.MethodGet, "/_ping", nil, nil)
	if err != nil {
		return p, err
	}
	defer resp.Body.Close()
	p = pingResult{version: resp.Header.Get("Api-Version"), builder: resp.Header.Get("Builder-Version")}
	p.podman = resp.Header.Get("Libpod-Api-Version")
	if p.version == "" {
		p.version = MinVersion // as Docker's client assumes
	}
	e.mu.Lock()
	e.last, e.lastPing = p, time.Now()
	e.mu.Unlock()
	return p, nil
}

func (e *engine) forgetVersion() {
	e.mu.Lock()
	e.last = pingResult{}
	e.mu.Unlock()
}

// negotiate returns the API version for a request to the engine: the client's (want; "" if it sent none), or the
// nearest one that the engine serves.
func (e *engine) negotiate(ctx context.Context, want string) (string, error) {
	p, err := e.ping(ctx)
	if err != nil {
		return "", err
	}
	want = cmp.Or(want, MaxVersion)
	if !versions.LessThan(want, p.version) {
		return p.version, nil
	}
	if versions.LessThan(want, MaxVersion) {
		if oldest := e.oldestVersion(ctx, p); versions.LessThan(want, oldest) {
			return oldest, nil
		}
	}
	return want, nil
}

// do sends a request to the engine; path includes the API version.
func (e *engine) do(
	ctx context.Context, method, path string, query url.Values, body io.Reader,
) (*http.Response, error) {
	u := url.URL{Scheme: "http", Host: client.DummyHost, Path: path, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), body)
	if err != nil {
		return nil, fmt.Errorf("ask the engine: %w", err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := e.transport.RoundTrip(req)
	if err != nil {
		e.forgetVersion()
		return nil, e.unreachable(err)
	}
	return resp, nil
}

// query is doJSON for this program's own requests, with a time limit.
func (e *engine) query(ctx context.Context, version, method, path string, query url.Values, out any) error {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	return e.doJSON(ctx, version, method, path, query, out)
}

// container inspects a container, and decodes the engine's JSON into out.
func (e *engine) container(ctx context.Context, version, id string, out any) error {
	return e.query(ctx, version, http.MethodGet, "/containers/"+url.PathEscape(id)+"/json", nil, out)
}

// doJSON sends a request and decodes the JSON response. version is the client's API version; path does not include it.
// An error response is returned as *engineError.
func (e *engine) doJSON(ctx context.Context, version, method, path string, query url.Values, out any) error {
	return e.send(ctx, version, method, path, query, nil, out)
}

// send is doJSON with a body, which may be nil. Without out, the response is not decoded, and 304 is a success.
func (e *engine) send(ctx context.Context, version, method, path string, query url.Values, body []byte, out any) error {
	v, err := e.negotiate(ctx, version)
	if err != nil {
		return err
	}
	var in io.Reader
	if body != nil {
		in = bytes.NewReader(body)
	}
	resp, err := e.do(ctx, method, "/v"+v+path, query, in)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if out == nil && resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxEngineAnswer))
	if err != nil {
		return e.unreachable(err)
	}
	if resp.StatusCode >= 300 {
		return &engineError{code: resp.StatusCode, body: data}
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("decode the engine's answer to %s: %w", path, err)
	}
	return nil
}

// hasNetwork reports whether the engine has a network of that name.
func (e *engine) hasNetwork(name string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var n struct{ Name string }
	return e.query(ctx, "", http.MethodGet, "/networks/"+name, nil, &n) == nil && n.Name == name
}

// localNetwork reports whether the engine has a network of that name that is local, not one of the engine's own swarm.
func (e *engine) localNetwork(name string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var n struct{ Name, Scope string }
	if name == "" || e.query(ctx, "", http.MethodGet, "/networks/"+url.PathEscape(name), nil, &n) != nil {
		return false
	}
	return n.Name == name && n.Scope != validate.ScopeSwarm
}

// engineError is an error response of the engine, which the client gets as it is.
type engineError struct {
	code int
	body []byte
}

func (e *engineError) Error() string {
	var m struct{ Message string }
	if json.Unmarshal(e.body, &m) == nil && m.Message != "" {
		return m.Message
	}
	return fmt.Sprintf("the container engine answered %d", e.code)
}

func (e *engineError) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(e.code)
	_, _ = w.Write(e.body)
}

// command sends the engine a request of this program's own, in the client's API version. An error response is returned
// as *engineError.
func (e *engine) command(
	ctx context.Context, vars map[string]string, method, path string, query url.Values, body []byte,
) error {
	return e.send(ctx, vars["version"], method, path, query, body, nil)
}
