package apiserver

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/gorilla/mux"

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
	rule deployerRule
}

// allDeployerRoutes combines deployerRules with the router's routes.
func (s *Server) allDeployerRoutes() (all []deployerRoute) {
	rules := deployerRules()
	maps.Copy(rules, deployerImageRules())
	for _, key := range slices.Sorted(maps.Keys(rules)) {
		method, path, _ := strings.Cut(key, " ")
		d := deployerRoute{rule: rules[key]}
		if i := slices.IndexFunc(s.routes, func(r route) bool { return r.method == method && r.path == path }); i >= 0 {
			d.route = s.routes[i]
		} else {
			d.route = route{method: method, path: path, servedBy: byNode, handler: pageNotFound}
			d.pattern = sync.OnceValue(func() *mux.Route { return pattern(method, path) })
		}
		d.handler = s.confine(d)
		all = append(all, d)
	}
	return all
}

// confine returns a route's handler for deployers, which is limited to their stacks. The router's own handler sees the
// whole swarm, so it is used only if the rule declares that safe (public or ofStack).
func (s *Server) confine(d deployerRoute) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if d.rule.ofStack && !scopeOf(r).HasStack(vars["name"]) {
			return forAdmins(callerOf(r), "stack "+reason.Clip(vars["name"], 64))
		}
		if d.rule.serve != nil {
			return d.rule.serve(s, ctx, w, r, vars)
		}
		for _, limited := range s.backendFor(r).Routes() {
			if limited.Method() == d.method && limited.Path() == d.path {
				return limited.Handler()(ctx, w, r, vars)
			}
		}
		if d.rule.public || d.rule.ofStack {
			return d.handler(ctx, w, r, vars)
		}
		return pageNotFound(ctx, w, r, vars)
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
		if rt != nil && d.method == rt.method && d.path == rt.path {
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
	if err := d.rule.admit(who, r); err != nil {
		return err
	}
	if d.rule.asViewer {
		return p.serveViewer(w, r, access.Rights{Name: who.Name, Role: access.Viewer}, d.path, "", held)
	}
	limit := int64(maxTaskBody)
	if !d.rule.streams && !d.rule.inTask && r.ContentLength != 0 {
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
	if !d.rule.streams && r.ContentLength != 0 {
		if err := holdBody(w, r, limit); err != nil {
			return err
		}
	}
	p.active.Add(1)
	defer p.active.Done()
	w, record := p.audited(w, r, path)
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

// admit returns why a rule does not allow a request.
func (rule deployerRule) admit(who access.Rights, r *http.Request) error {
	if r.Header.Get("Upgrade") != "" && !rule.streams && !rule.inTask {
		return forAdmins(who, "an upgrade of this connection")
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return apierr.Invalid("read the query: %w", err)
	}
	for name := range query {
		if !slices.Contains(strings.Fields(rule.params), name) {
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
