package apiserver

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httpstatus"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/versions"
	"github.com/gorilla/mux"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/state/reason"
)

// servedBy is where a route is served.
type servedBy int

const (
	byNode   servedBy = iota // this node, whatever its role
	byLeader                 // the leader; other managers forward the request
	byEither                 // the handler decides: networks and volumes are the swarm's or the engine's
)

// route is one method and path of the API. A segment in braces matches any one segment; with dots before the closing
// brace, one or more.
type route struct {
	method, path string
	pattern      func() *mux.Route // compiled at its first use: all of them take half a megabyte
	servedBy     servedBy
	handler      httputils.APIFunc
}

// localSwarmPaths are the swarm routes about this node's own membership.
var localSwarmPaths = map[string]bool{
	"/swarm/init": true, "/swarm/join": true, "/swarm/leave": true, "/swarm/unlock": true,
}

// swarmRoots are never proxied to the engine: a path that the swarm router does not have is not found.
var swarmRoots = map[string]bool{
	"swarm": true, "services": true, "nodes": true, "tasks": true, "secrets": true, "configs": true,
	"meshswarm": true,
}

// publishing are the routes that may request a port that a container has just released.
var publishing = map[string]bool{"/services/create": true, "/services/{id}/update": true, api.PathSubmitDeploy: true}

// recordsUser are the routes that store who has called them.
var recordsUser = map[string]bool{api.PathSubmitDeploy: true, api.PathAddUser: true}

func (s *Server) allRoutes() []route {
	var out []route
	add := func(method, path string, p servedBy, h httputils.APIFunc) {
		lazy := sync.OnceValue(func() *mux.Route { return pattern(method, path) })
		out = append(out, route{method: method, path: path, pattern: lazy, servedBy: p, handler: h})
	}
	for _, r := range s.backend.Routes() {
		p := byLeader
		if localSwarmPaths[r.Path()] {
			p = byNode
		}
		add(r.Method(), r.Path(), p, r.Handler())
	}
	add(http.MethodHead, "/_ping", byNode, s.ping)
	add(http.MethodGet, "/_ping", byNode, s.ping)
	add(http.MethodGet, "/version", byNode, s.getVersion)
	add(http.MethodGet, "/info", byNode, s.getInfo)
	add(http.MethodGet, "/events", byNode, s.getEvents)
	add(http.MethodGet, "/networks", byEither, s.listNetworks)
	add(http.MethodGet, "/networks/", byEither, s.listNetworks) // the only path that Docker also accepts with a slash
	add(http.MethodGet, "/networks/{id}", byEither, s.inspectNetwork)
	add(http.MethodPost, "/networks/create", byEither, s.createNetwork)
	add(http.MethodPost, "/networks/prune", byEither, s.pruneNetworks)
	add(http.MethodPost, "/networks/{id}/connect", byEither, s.containers.connectNetwork)
	add(http.MethodPost, "/networks/{id}/disconnect", byEither, s.containers.connectNetwork)
	add(http.MethodDelete, "/networks/{id}", byEither, s.deleteNetwork)
	add(http.MethodGet, "/containers/json", byNode, s.containers.listContainers)
	add(http.MethodPost, "/containers/create", byNode, s.containers.createContainer)
	add(http.MethodGet, "/containers/{id}/json", byNode, s.containers.inspectContainer)
	add(http.MethodGet, "/containers/{id}/stats", byNode, s.containers.containerStats)
	add(http.MethodPost, "/containers/{id}/start", byNode, s.containers.startContainer)
	add(http.MethodPost, "/containers/{id}/restart", byNode, s.containers.restartContainer)
	add(http.MethodDelete, "/containers/{id}", byNode, s.deleteContainer)
	add(http.MethodGet, "/volumes", byEither, s.listVolumes)
	add(http.MethodPost, "/volumes/create", byEither, s.createVolume)
	add(http.MethodPost, "/volumes/prune", byNode, s.pruneVolumes)
	add(http.MethodGet, "/volumes/{name}", byEither, s.inspectVolume)
	add(http.MethodPut, "/volumes/{name}", byEither, s.updateVolume)
	add(http.MethodDelete, "/volumes/{name}", byEither, s.deleteVolume)
	s.addImageRoutes(add)
	add(http.MethodPost, api.PathDown, byNode, s.down)
	add(http.MethodGet, api.PathMachine, byNode, s.describeMachine)
	add(http.MethodGet, api.PathPeers, byNode, s.probePeers)
	add(http.MethodGet, api.PathManagers, byEither, s.probeManagers)
	add(http.MethodGet, api.PathStats, byNode, s.getStats)
	add(http.MethodGet, api.PathServiceStats, byNode, s.serviceStats)
	add(http.MethodGet, api.PathNodeStats, byNode, s.nodeStats)
	add(http.MethodGet, api.PathMetrics, byNode, s.swarmMetrics)
	add(http.MethodGet, api.PathLogs, byNode, s.leader.caughtUp(s.searchLogs))
	add(http.MethodGet, api.PathStackLogs, byNode, s.leader.caughtUp(s.searchLogs))
	addNodeRoutes(func(method, path, ifDown string) { add(method, path, byNode, s.onNode(path, ifDown)) })
	add(http.MethodGet, api.PathSelf, byNode, s.describeCaller)
	add(http.MethodGet, api.PathAuthority, byNode, s.probeCA)
	add(http.MethodGet, api.PathEngine, byNode, s.engineAddr)
	add(http.MethodPost, api.PathBackup, byNode, s.leader.caughtUp(s.backup))
	add(http.MethodPost, api.PathVerifyBackups, byLeader, s.verifyBackups)
	add(http.MethodGet, api.PathSnapshots, byNode, s.leader.caughtUp(snapshotRoutes{s}.list))
	add(http.MethodPost, api.PathSnapshot, byNode, snapshotRoutes{s}.read)
	add(http.MethodGet, api.PathSecretFiles, byNode, s.leader.caughtUp(s.listProjectFiles))
	add(http.MethodPost, api.PathSecretFiles, byNode, s.readProjectFiles)
	add(http.MethodGet, api.PathIndex, byLeader, s.leader.index)
	add(http.MethodPost, api.PathDryRun, byEither, s.dryRun)
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut} {
		add(method, api.PathTask, byNode, s.proxyTask)
	}
	add(http.MethodGet, api.PathResolve, byEither, networkProxy{s}.resolve)
	add(http.MethodGet, api.PathState, byNode, s.digest)
	return out
}

// addNodeRoutes passes the routes that a manager hands on to any node to onNode, with the text for Server.onNode.
func addNodeRoutes(onNode func(method, path, ifDown string)) {
	const upgradeLater = "upgrade it when it is back"
	onNode(http.MethodGet, api.PathNodeLog, `its log is the file "log" in its data directory`)
	onNode(http.MethodGet, api.PathNodeAudit,
		"its entries are in the file "+access.AuditFile+" in its data directory")
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete} {
		onNode(method, api.PathNodeProgram, upgradeLater)
	}
	onNode(http.MethodPost, api.PathNodeUpgrade, upgradeLater)
	onNode(http.MethodPost, api.PathNodeExport, "its volumes cannot be read")
	onNode(http.MethodPut, api.PathNodeImport, "choose another one with --node")
	onNode(http.MethodPost, api.PathNodeCheck, "it cannot say what it has")
	onNode(http.MethodGet, api.PathNodeDoctor, "it cannot check its machine")
	onNode(http.MethodGet, api.PathNodeDF, "it cannot measure its disk")
	onNode(http.MethodPost, api.PathNodePrune, "nothing can be removed there")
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
	fixed, _, _ := strings.Cut(r.path, "{")
	if r.method != method || !strings.HasPrefix(path, fixed) {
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
var versionPrefix = regexp.MustCompile(`^/v([0-9.]+)(/.*)$`)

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
	w, record := s.audited(w, r, path)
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
	if rt == nil || rt.servedBy == byNode {
		rt = &route{path: "unknown", handler: pageNotFound}
	}
	s.serve(&indexWriter{ResponseWriter: w, server: s}, r, version, rt, vars)
}

// fallback returns the route for a path that the router does not list: the engine's, unless it is below swarmRoots.
func (s *Server) fallback(method, path string) *route {
	if swarmRoots[segments(path)[0]] {
		return &route{path: "unknown", handler: pageNotFound}
	}
	switch path {
	case "/build":
		return &route{path: "engine", handler: s.recordingBuild(s.build)}
	case "/build/prune":
		return &route{path: "engine", handler: s.pruneBuilds}
	case "/images/prune":
		return &route{path: "engine", handler: s.pruneImages}
	}
	if h := s.imageHandler(method, path); h != nil {
		return &route{path: "engine", handler: h}
	}
	return &route{path: "engine", handler: s.engine.proxy}
}

func pageNotFound(context.Context, http.ResponseWriter, *http.Request, map[string]string) error {
	return apierr.NoPage()
}

// serve runs a matched route where its servedBy says, within the limits for bodies, and writes any error as Docker
// does.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, version string, rt *route, vars map[string]string) {
	start := time.Now()
	rw := &statusRecorder{ResponseWriter: w}
	if version != "" {
		vars["version"] = version
	}
	handler := s.ifSupported(rt)
	switch rt.servedBy {
	case byLeader:
		handler = s.leader.viaLeader(handler)
		if publishing[rt.path] {
			handler = s.containers.afterExits(handler)
		}
		if recordsUser[rt.path] && !isForwarded(r.Context()) {
			e := callerEntry(r)
			query := url.Values{api.ParamUser: {e.Who}, api.ParamVia: {e.Via}, api.ParamAddr: {e.From}}
			r.URL.RawQuery = query.Encode()
		}
	case byEither:
		handler = s.leader.caughtUp(handler)
	}

	body := &bodyShare{room: s.bodies}
	defer body.leave()
	rw.onAnswer = body.answers
	err := body.admit(rt, r)

	if rt.isArchive() {
		defer linger(w, r)()
	}
	forSwarm := rt.servedBy != byNode || swarmRoots[segments(rt.path)[0]]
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
	s.metrics.observe(rt.path, rw.code, start)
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
