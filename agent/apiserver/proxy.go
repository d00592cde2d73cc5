package apiserver

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"

	"github.com/docker/docker/client"
)

// proxy passes a request to the node's engine. Bodies are streamed in both directions, connection upgrades (attach,
// exec, build sessions) become raw connections that keep half-closes, and a client that disconnects cancels the request
// in the engine.
func (e *engine) proxy(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	version := vars["version"]
	_, path := splitVersion(r.URL.Path)
	if err := e.checkOptions(ctx, version, usedParameters(r.Method, path, r.URL.Query())); err != nil {
		return err
	}
	if version != "" {
		v, err := e.negotiate(ctx, version)
		if err != nil {
			return err
		}
		version = v
	}
	translate := raised{client: vars["version"], engine: version}
	if err := translate.request(r, path); err != nil {
		return err
	}
	compresses := wantsZstdArchive(r, path)
	if compresses {
		r.Header.Del("Accept-Encoding")
	}
	var failed error
	p := &httputil.ReverseProxy{
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.URL.Scheme = "http"
			pr.Out.URL.Host = client.DummyHost
			pr.Out.Host = client.DummyHost
			endAtLength(pr.Out)
			pr.Out.URL.Path = withVersion(pr.In.URL.Path, version)
			if pr.In.URL.RawPath != "" {
				pr.Out.URL.RawPath = withVersion(pr.In.URL.RawPath, version)
			}
		},
		Transport:     e.transport,
		FlushInterval: -1,
		ModifyResponse: func(resp *http.Response) error {
			if id := copyTarget(r.Method, path); id != "" && resp.StatusCode == http.StatusOK {
				failed = e.syncCopy(ctx, version, id)
			}
			if compresses && resp.StatusCode == http.StatusOK {
				compressArchive(resp)
			}
			markMissing(resp, path)
			return errors.Join(failed, ownHeaders(resp), translate.response(resp, path))
		},
		ErrorLog: slog.NewLogLogger(e.log.Handler(), slog.LevelDebug),
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			if failed == nil {
				e.forgetVersion()
				failed = e.unreachable(err)
			}
		},
	}
	p.ServeHTTP(w, r)
	return failed
}

// endAtLength makes the body of a proxied request end without a further read of the client's. The transport reads once
// more after the last byte. If the response has begun by then, the server has closed the client's body, and the error
// would make the transport break off the response.
func endAtLength(out *http.Request) {
	if out.ContentLength > 0 {
		out.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(out.Body, out.ContentLength), out.Body}
	}
}

// withVersion replaces the version prefix of a path, if it has one.
func withVersion(path, version string) string {
	if m := versionPrefix.FindStringSubmatch(path); m != nil && version != "" {
		return "/v" + version + m[2]
	}
	return path
}

// ownHeaders drops headers that the version middleware has already set for this server.
func ownHeaders(resp *http.Response) error {
	for _, k := range []string{"Server", "Api-Version", "Ostype", "Docker-Experimental", "Swarm"} {
		resp.Header.Del(k)
	}
	return nil
}
