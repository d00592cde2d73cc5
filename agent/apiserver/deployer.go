package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// deployerRoute is a route that deployers may use: users who are limited to certain stacks, their scope.
type deployerRoute struct {
	route
	// streams is deployerRule.streams.
	streams bool
}

// maxTaskBody limits a request to a task's container, which may stay open.
const maxTaskBody = 64 << 10

// allDeployerRoutes returns the routes that deployers may use: Docker's with a deployerRule, and our own that say so.
func (s *Server) allDeployerRoutes() (all []deployerRoute) {
	rules := deployerRules()
	maps.Copy(rules, deployerImageRules())
	for _, key := range slices.Sorted(maps.Keys(rules)) {
		all = append(all, s.dockerRouteForDeployers(key, rules[key]))
	}

	handlers := s.deployerHandlers()
	for _, own := range api.Routes() {
		rt, isServed := s.routeOf(own.Method, own.Path)
		if !isServed || own.Deployer.Gets == api.Nothing {
			continue
		}

		limited := handlers[own]
		if limited == nil {
			limited = s.inScope(rt, func(b *control.Backend) httputils.APIFunc { return b.Handlers()[own] })
		}
		rt.handler = limited
		if own.Deployer.Gets == api.OwnStack {
			rt.handler = inOwnStack(limited)
		}
		all = append(all, deployerRoute{route: rt})
	}
	return all
}

// dockerRouteForDeployers applies a rule to the route with this method and path.
func (s *Server) dockerRouteForDeployers(key string, rule deployerRule) deployerRoute {
	method, path, _ := strings.Cut(key, " ")
	rt, isListed := s.routeOf(method, path)
	if !isListed {
		rt = newRoute(api.Route{Method: method, Path: path}, pageNotFound)
	}
	rt.Deployer = api.DeployerRule{Gets: cmp.Or(rule.gets, api.OwnObjects), Params: rule.params}

	rt.handler = s.inScope(rt, func(b *control.Backend) httputils.APIFunc {
		for _, limited := range b.DockerRoutes() {
			if limited.Method() == method && limited.Path() == path {
				return limited.Handler()
			}
		}
		return nil
	})
	if rule.serve != nil {
		rt.handler = func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
			return rule.serve(s, ctx, w, r, vars)
		}
	}
	return deployerRoute{route: rt, streams: rule.streams}
}

// routeOf returns a copy of the router's route with this method and pattern.
func (s *Server) routeOf(method, path string) (route, bool) {
	i := slices.IndexFunc(s.routes, func(r route) bool { return r.Method == method && r.Path == path })
	if i < 0 {
		return route{}, false
	}
	return s.routes[i], true
}

// inScope returns a handler that serves a route with a backend that is limited to the caller's stacks. handlerOf
// returns nil if backends lack the route. The route's own handler sees the whole swarm, so it is used only if the rule
// declares that safe.
func (s *Server) inScope(rt route, handlerOf func(*control.Backend) httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if limited := handlerOf(s.backendFor(r)); limited != nil {
			return limited(ctx, w, r, vars)
		}
		if rt.Deployer.Gets == api.Everything || rt.Deployer.Gets == api.OwnStack {
			return rt.handler(ctx, w, r, vars)
		}
		return pageNotFound(ctx, w, r, vars)
	}
}

// inOwnStack refuses a request unless the stack {name} is one of the deployer's.
func inOwnStack(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if !scopeOf(r).HasStack(vars["name"]) {
			return forAdmins(callerOf(r), "stack "+reason.Clip(vars["name"], 64))
		}
		return next(ctx, w, r, vars)
	}
}

// backendFor returns the backend as the caller of a request may use it.
func (s *Server) backendFor(r *http.Request) *control.Backend { return s.backend.For(scopeOf(r)) }

// deployerHeader carries a deployer's rights, as JSON, in a request that a manager forwards to the leader.
const deployerHeader = "X-Meshswarm-Deployer"

// nameDeployer sets deployerHeader in a request for the leader, if the caller is a deployer.
func nameDeployer(forwarded *http.Request, who access.Rights) {
	if who.Scope != nil {
		text, _ := json.Marshal(who) // plain data
		forwarded.Header.Set(deployerHeader, string(text))
	}
}

// forwardedDeployer makes the deployer in deployerHeader the caller of a forwarded request, and returns the request and
// its route. The route is nil if the header is invalid or the route is for admins.
func (s *Server) forwardedDeployer(r *http.Request, path string) (*http.Request, *route) {
	var who access.Rights
	d, _ := s.matchDeployer(r.Method, path)
	if json.Unmarshal([]byte(r.Header.Get(deployerHeader)), &who) != nil || who.Scope == nil || d == nil {
		return r, nil
	}
	return r.WithContext(context.WithValue(r.Context(), userKey{}, who)), &d.route
}

// matchDeployer is match for a deployer. It returns nil if the route is for admins.
func (s *Server) matchDeployer(method, path string) (*deployerRoute, map[string]string) {
	rt, vars := s.match(method, path)
	for i := range s.deployerRoutes {
		d := &s.deployerRoutes[i]
		if rt != nil && d.Method == rt.Method && d.Path == rt.Path {
			return d, vars
		}
		if rt == nil && d.matches(method, path, vars) {
			return d, vars
		}
	}
	return nil, vars
}

// scopeOf returns the scope of the deployer who has sent a request; nil for any other caller.
func scopeOf(r *http.Request) *state.Scope { return callerOf(r).Scope }

// forAdmins returns the error that tells a deployer that what is reserved for admins.
func forAdmins(who access.Rights, what string) error {
	return apierr.Forbidden("%s may only deploy and operate %s, and %s is for admins", who.Name,
		strings.Join(who.Scope.Stacks, ", "), what)
}

// serveDeployer serves the request of a deployer, or returns why it is refused. held is a semaphore that limits how
// many of the user's request bodies and answers are in memory.
func (p *usersServer) serveDeployer(
	w http.ResponseWriter, r *http.Request, who access.Rights, held chan struct{},
) error {
	version, path := splitVersion(r.URL.Path)
	d, vars := p.matchDeployer(r.Method, path)
	if d == nil {
		return forAdmins(who, "this")
	}
	if err := d.admit(who, r); err != nil {
		return err
	}
	if d.Deployer.Gets == api.AsViewer {
		return p.serveViewer(w, r, access.Rights{Name: who.Name, Role: access.Viewer}, d.Path, "", held)
	}
	limit := int64(maxTaskBody)
	if !d.streams && d.Deployer.Gets != api.OwnTasks && r.ContentLength != 0 {
		limit = d.route.maxBody()
		for _, semaphore := range p.semaphoresFor(r, limit, held) {
			select {
			case semaphore <- struct{}{}:
				defer func() { <-semaphore }()
			case <-r.Context().Done():
				return apierr.Unavailable("the request has ended")
			}
		}
	}
	if !d.streams && r.ContentLength != 0 {
		if err := holdBody(w, r, limit); err != nil {
			return err
		}
	}
	p.active.Add(1)
	defer p.active.Done()
	w, record := p.audited(w, r, path, d.Audit)
	defer record()
	p.serve(w, r, version, &d.route, vars)
	return nil
}

// semaphoresFor returns the semaphores that a deployer's request needs before its body is read. Only a deploy may
// exceed maxBody, and all deployers together send one such body at a time.
func (p *usersServer) semaphoresFor(r *http.Request, limit int64, ofUser chan struct{}) []chan struct{} {
	mayBeLarge := r.ContentLength < 0 || r.ContentLength > maxBody
	if mayBeLarge && limit > maxBody {
		return []chan struct{}{ofUser, p.largeBody}
	}
	return []chan struct{}{ofUser}
}

// admit returns why the route's rule does not allow a request.
func (d *deployerRoute) admit(who access.Rights, r *http.Request) error {
	if r.Header.Get("Upgrade") != "" && !d.streams && d.Deployer.Gets != api.OwnTasks {
		return forAdmins(who, "an upgrade of this connection")
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return apierr.Invalid("read the query: %w", err)
	}
	for name := range query {
		if !slices.Contains(strings.Fields(d.Deployer.Params), name) {
			return forAdmins(who, "the parameter "+reason.Clip(name, 80))
		}
	}
	return nil
}

// holdBody reads a request's whole body up front, so that a slow client holds nothing that other callers wait for.
func holdBody(w http.ResponseWriter, r *http.Request, limit int64) error {
	rc := http.NewResponseController(w)
	_ = rc.SetReadDeadline(time.Now().Add(viewerTimeout))
	body, err := jsonbody.Hold(r, limit)
	if err != nil {
		return apierr.Invalid("read the request, which may have %d bytes: %w", limit, err)
	}
	_ = rc.SetReadDeadline(time.Time{})
	setBody(r, body)
	return nil
}

// setBody replaces a request's body and marks it as JSON, so that no handler reads unchecked parameters from it as a
// form.
func setBody(r *http.Request, body []byte) {
	jsonbody.Set(r, body)
	r.Header.Set("Content-Type", "application/json")
}
