package apiserver

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httpstatus"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/versions"
	"github.com/gorilla/mux"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/reason"
)

// route is a route with its handler. Docker's routes are described like our own, apart from the rules for users.
type route struct {
	api.Route
	pattern func() *mux.Route // compiled at its first use: all of them take half a megabyte
	handler httputils.APIFunc
}

func newRoute(r api.Route, handler httputils.APIFunc) route {
	lazy := sync.OnceValue(func() *mux.Route { return pattern(r.Method, r.Path) })
	return route{Route: r, pattern: lazy, handler: handler}
}

// unlisted returns a route for requests that match no pattern. The metrics count them under name.
func unlisted(name string, handler httputils.APIFunc) *route {
	return &route{Path: name, handler: handler}
}

// mayBeForwarded reports whether the route is also served to other managers.
func (r *route) mayBeForwarded() bool {
	return r.ServedBy == api.ByLeader || r.ServedBy == api.ByEither
}

// swarmRoots are never proxied to the engine: a path that the swarm router does not have is not found.
var swarmRoots = map[string]bool{
	"swarm": true, "services": true, "nodes": true, "tasks": true, "secrets": true, "configs": true,
	"meshswarm": true,
}

// dockerRoutes returns the routes of Docker's API that are not left to the engine.
func (s *Server) dockerRoutes() []route {
	var out []route
	for _, r := range s.backend.DockerRoutes() {
		described := api.Route{Method: r.Method(), Path: r.Path(), ServedBy: api.ByLeader}
		switch r.Path() {
		case "/swarm/init", "/swarm/join", "/swarm/leave", "/swarm/unlock": // about this node's own membership
			described.ServedBy = api.ByNode
			described.SocketOnly = true
		case "/services/create", "/services/{id}/update":
			described.Publishes = true
		}
		out = append(out, newRoute(described, r.Handler()))
	}

	add := func(method, path string, by api.Server, handler httputils.APIFunc) {
		out = append(out, newRoute(api.Route{Method: method, Path: path, ServedBy: by}, handler))
	}
	add(http.MethodHead, "/_ping", api.ByNode, s.ping)
	add(http.MethodGet, "/_ping", api.ByNode, s.ping)
	add(http.MethodGet, "/version", api.ByNode, s.getVersion)
	add(http.MethodGet, "/info", api.ByNode, s.getInfo)
	add(http.MethodGet, "/events", api.ByNode, s.getEvents)
	add(http.MethodGet, "/networks", api.ByEither, s.listNetworks)
	add(http.MethodGet, "/networks/", api.ByEither, s.listNetworks) // Docker accepts a slash only here
	add(http.MethodGet, "/networks/{id}", api.ByEither, s.inspectNetwork)
	add(http.MethodPost, "/networks/create", api.ByEither, s.createNetwork)
	add(http.MethodPost, "/networks/prune", api.ByEither, s.pruneNetworks)
	add(http.MethodPost, "/networks/{id}/connect", api.ByEither, s.containers.connectNetwork)
	add(http.MethodPost, "/networks/{id}/disconnect", api.ByEither, s.containers.connectNetwork)
	add(http.MethodDelete, "/networks/{id}", api.ByEither, s.deleteNetwork)
	add(http.MethodGet, "/containers/json", api.ByNode, s.containers.listContainers)
	add(http.MethodPost, "/containers/create", api.ByNode, s.containers.createContainer)
	add(http.MethodGet, "/containers/{id}/json", api.ByNode, s.containers.inspectContainer)
	add(http.MethodGet, "/containers/{id}/stats", api.ByNode, s.containers.containerStats)
	add(http.MethodPost, "/containers/{id}/start", api.ByNode, s.containers.startContainer)
	add(http.MethodPost, "/containers/{id}/restart", api.ByNode, s.containers.restartContainer)
	add(http.MethodDelete, "/containers/{id}", api.ByNode, s.deleteContainer)
	add(http.MethodGet, "/volumes", api.ByEither, s.listVolumes)
	add(http.MethodPost, "/volumes/create", api.ByEither, s.createVolume)
	add(http.MethodPost, "/volumes/prune", api.ByNode, s.pruneVolumes)
	add(http.MethodGet, "/volumes/{name}", api.ByEither, s.inspectVolume)
	add(http.MethodPut, "/volumes/{name}", api.ByEither, s.updateVolume)
	add(http.MethodDelete, "/volumes/{name}", api.ByEither, s.deleteVolume)
	add(http.MethodGet, "/distribution/{name...}/json", api.ByNode, s.inspectDistribution)
	return out
}

// segments keeps the empty segment after a trailing slash, because Docker's clients distinguish these paths.
func segments(path string) []string { return strings.Split(strings.TrimPrefix(path, "/"), "/") }

// pattern returns what matches the requests of a route.
func pattern(method, path string) *mux.Route {
	return new(mux.Route).Methods(method).Path(strings.ReplaceAll(path, "...}", ":(?s:.+)}"))
}

// match finds the route of a method and path (without version) and the values of its variables.
func (s *Server) match(method, path string) (*route, map[string]string) {
	vars := map[string]string{}
	for i := range s.routes {
		if s.routes[i].matches(method, path, vars) {
			return &s.routes[i], vars
		}
	}
	return nil, vars
}

// matches reports whether a request is for the route, and if so adds the values of its variables to vars.
func (r *route) matches(method, path string, vars map[string]string) bool {
	fixed, _, _ := strings.Cut(r.Path, "{")
	if r.Method != method || !strings.HasPrefix(path, fixed) {
		return false
	}
	var found mux.RouteMatch
	if !r.pattern().Match(&http.Request{Method: method, URL: &url.URL{Path: path}}, &found) {
		return false
	}
	maps.Copy(vars, found.Vars)
	return true
}

// versionPrefix is Docker's own pattern.
var versionPrefix = lazyregexp.New(`^/v([0-9.]+)(/.*)$`)

func splitVersion(path string) (version, rest string) {
	if m := versionPrefix.FindStringSubmatch(path); m != nil {
		return m[1], m[2]
	}
	return "", path
}

type forwardedKey struct{}

// isForwarded reports whether another manager has forwarded the request.
func isForwarded(ctx context.Context) bool { return ctx.Value(forwardedKey{}) != nil }

// serveSocket serves a client of the socket.
func (s *Server) serveSocket(w http.ResponseWriter, r *http.Request) {
	s.active.Add(1)
	defer s.active.Done()
	version, path := splitVersion(r.URL.Path)
	r, path = s.containers.connections.resolveFirstIDs(s.containers.resolveHostname(r, path))
	rt, vars := s.match(r.Method, path)
	if rt == nil {
		rt = s.fallback(r.Method, path)
	}
	w, record := s.audited(w, r, path, rt.Audit)
	defer record()
	s.serve(w, r, version, rt, vars)
}

// serveForwarded serves a request that another manager has forwarded.
func (s *Server) serveForwarded(w http.ResponseWriter, r *http.Request) {
	r = r.WithContext(context.WithValue(r.Context(), forwardedKey{}, true))
	version, path := splitVersion(strings.TrimPrefix(r.URL.Path, ForwardPrefix))
	rt, vars := s.match(r.Method, path)
	if r.Header.Get(deployerHeader) != "" {
		r, rt = s.forwardedDeployer(r, path)
	}
	if rt == nil || !rt.mayBeForwarded() {
		rt = unlisted("unknown", pageNotFound)
	}
	s.serve(&indexWriter{ResponseWriter: w, server: s}, r, version, rt, vars)
}

// fallback returns the route for a path that the router does not list: the engine's, unless it is below swarmRoots.
func (s *Server) fallback(method, path string) *route {
	if swarmRoots[segments(path)[0]] {
		return unlisted("unknown", pageNotFound)
	}
	switch path {
	case "/build":
		return unlisted("engine", s.takingDeltas(s.recordingBuild(s.build)))
	case "/build/prune":
		return unlisted("engine", s.pruneBuilds)
	case "/images/prune":
		return unlisted("engine", s.pruneImages)
	}
	if h := s.imageHandler(method, path); h != nil {
		return unlisted("engine", h)
	}
	if h := s.containers.attachStreams(method, path); h != nil {
		return unlisted("engine", h)
	}
	return unlisted("engine", s.engine.proxy)
}

func pageNotFound(context.Context, http.ResponseWriter, *http.Request, map[string]string) error {
	return apierr.NoPage()
}

// serve runs a matched route where its ServedBy says, within the limits for bodies, and writes any error as Docker
// does.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, version string, rt *route, vars map[string]string) {
	start := time.Now()
	rw := &statusRecorder{ResponseWriter: w}
	if version != "" {
		vars["version"] = version
	}
	handler := s.ifSupported(rt)
	switch rt.ServedBy {
	case api.ByLeader:
		handler = s.leader.viaLeader(handler)
		if rt.Publishes {
			handler = s.containers.afterExits(handler)
		}
		if rt.RecordsUser && !isForwarded(r.Context()) {
			e := callerEntry(r)
			query := url.Values{api.ParamUser: {e.Who}, api.ParamVia: {e.Via}, api.ParamAddr: {e.From}}
			r.URL.RawQuery = query.Encode()
		}
	case api.ByEither:
		handler = s.leader.caughtUp(handler)
	}

	body := &bodyShare{room: s.bodies}
	defer body.leave()
	rw.onAnswer = body.answers
	err := body.admit(rt, r)

	if rt.Body == api.ArchiveBody {
		defer linger(w, r)()
	}
	forSwarm := rt.mayBeForwarded() || swarmRoots[segments(rt.Path)[0]]
	if forSwarm && !rt.isStream(r) {
		s.eventBuffer.Refresh(r.Context())
	}

	rw.Header().Set("Docker-Experimental", "false")
	handler = refuseOldCommands(s.withVersion(s.withNewerFields(rt, handler)))
	if err == nil {
		err = handler(r.Context(), rw, r, vars)
	}
	if err != nil {
		s.writeError(rw, r, version, err)
	}
	if rw.code == 0 {
		rw.WriteHeader(http.StatusOK)
	}
	s.metrics.observe(rt.Path, rw.code, start)
	s.log.Debug("answered", "method", r.Method, "path", r.URL.Path, "code", rw.code, "dur", time.Since(start))
	if rw.flushed && rw.code != http.StatusSwitchingProtocols && r.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the agent ends, and a stream with a proper end would seem complete
	}
}

// withVersion refuses a request for an unsupported version of the API, with an error that viewers see.
func (s *Server) withVersion(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		supported := false
		err := s.versions.WrapHandler(
			func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
				supported = true
				return next(ctx, w, r, vars)
			})(ctx, w, r, vars)
		if err != nil && !supported {
			return apierr.Invalid("%w", reason.Public(err.Error()).Err())
		}
		return err
	}
}

// writeError writes an error in the format of Docker's server.
func (s *Server) writeError(w *statusRecorder, r *http.Request, version string, err error) {
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		err = apierr.Invalid("request body is larger than %d bytes", tooLarge.Limit)
	}
	code := httpstatus.FromError(err)
	if answered, ok := err.(*engineError); ok {
		code = answered.code
	}
	if code == http.StatusInternalServerError && r.Context().Err() == nil {
		s.log.Warn("request failed", "method", r.Method, "path", r.URL.Path, "err", err)
	}
	if w.code != 0 { // too late for another status
		return
	}
	if answered, ok := err.(*engineError); ok {
		answered.write(w)
		return
	}
	if version != "" && versions.LessThan(version, MinVersion) {
		reason.HTTPError(w, reason.FromError(err), code)
		return
	}
	_ = writeFailure(w, code, reason.FromError(err))
}
