package engine

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"

	"github.com/docker/docker/api"
	"github.com/docker/docker/api/server/httpstatus"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/server/middleware"
	"github.com/docker/docker/api/server/router"
	containerrouter "github.com/docker/docker/api/server/router/container"
	systemrouter "github.com/docker/docker/api/server/router/system"
	volumerouter "github.com/docker/docker/api/server/router/volume"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/pkg/sysinfo"
	"github.com/docker/docker/runconfig"
	"github.com/gorilla/mux"
)

// minAPIVersion is the oldest version of Docker's API that is served.
const minAPIVersion = "1.24"

// handler routes requests. Docker's routers parse them and write the answers.
func (e *Engine) handler() http.Handler {
	version, err := middleware.NewVersionMiddleware(e.cfg.Version, api.DefaultVersion, minAPIVersion)
	if err != nil {
		panic(err) // constants
	}
	decoder := runconfig.ContainerDecoder{GetSysInfo: func() *sysinfo.SysInfo { return &sysinfo.SysInfo{} }}
	m := mux.NewRouter()
	for _, r := range []router.Router{
		containerrouter.NewRouter(e, decoder, true),
		volumerouter.NewRouter(e.volumes, noCluster{}),
		imageRoutes{e.images, e.builder, e.registrySettings, e.eventLog, e.log},
		buildRoutes{e.builder},
		networkRoutes{},
		systemrouter.NewRouter(e, nil, e.builder, features),
	} {
		for _, route := range r.Routes() {
			h := answer(version.WrapHandler(checked(route, e.images)))
			m.Path("/v{version:[0-9.]+}" + route.Path()).Methods(route.Method()).Handler(h)
			m.Path(route.Path()).Methods(route.Method()).Handler(h)
		}
	}
	m.NotFoundHandler = http.HandlerFunc(notServed)
	m.MethodNotAllowedHandler = http.HandlerFunc(notServed)
	return m
}

// answer calls a handler of a router, and writes its error in Docker's form.
func answer(h httputils.APIFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		vars := mux.Vars(r)
		if vars == nil {
			vars = map[string]string{}
		}
		err := h(r.Context(), w, r, vars)
		if gone := errors.Is(err, syscall.EPIPE) && r.Context().Err() != nil; err != nil && !gone {
			_ = httputils.WriteJSON(w, httpstatus.FromError(err), &types.ErrorResponse{Message: err.Error()})
		}
	}
}

// noCluster tells Docker's volume router that there is no swarm. The node's API serves cluster volumes, not the engine.
type noCluster struct{ volumerouter.ClusterBackend }

func (noCluster) IsManager() bool { return false }

// networkRoutes serve the engine's only networks, host and none, and an empty list of plugins.
type networkRoutes struct{}

// Routes implements router.Router.
func (networkRoutes) Routes() []router.Route {
	all := []network.Inspect{
		{Name: "host", ID: "host", Scope: "local", Driver: "host", Labels: map[string]string{}},
		{Name: "none", ID: "none", Scope: "local", Driver: "null", Labels: map[string]string{}},
	}
	list := func(_ context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
		f := filtersOf(req)
		wanted := slices.DeleteFunc(slices.Clone(all), func(n network.Inspect) bool { return !matchesNetwork(f, n) })
		return httputils.WriteJSON(w, http.StatusOK, wanted)
	}
	inspect := func(_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
		i := slices.IndexFunc(all, func(n network.Inspect) bool { return n.Name == vars["id"] })
		if i < 0 {
			return errdefs.NotFound(fmt.Errorf("network %s not found", vars["id"]))
		}
		return httputils.WriteJSON(w, http.StatusOK, all[i])
	}
	change := func(_ context.Context, w http.ResponseWriter, req *http.Request, vars map[string]string) error {
		if !slices.ContainsFunc(all, func(n network.Inspect) bool { return n.Name == vars["id"] }) {
			return errdefs.NotFound(fmt.Errorf("network %s not found", vars["id"]))
		}
		notServed(w, req)
		return nil
	}
	prune := func(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
		return httputils.WriteJSON(w, http.StatusOK, network.PruneReport{NetworksDeleted: []string{}})
	}
	plugins := func(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
		return httputils.WriteJSON(w, http.StatusOK, []string{})
	}
	plugin := func(_ context.Context, _ http.ResponseWriter, _ *http.Request, vars map[string]string) error {
		// `docker inspect` looks here last.
		return errdefs.NotFound(fmt.Errorf("plugin %q not found", vars["name"]))
	}
	return []router.Route{
		router.NewGetRoute("/networks", list),
		router.NewGetRoute("/networks/", list),
		router.NewGetRoute("/networks/{id:.*}", inspect),
		router.NewPostRoute("/networks/prune", prune),
		router.NewPostRoute("/networks/{id:.*}/connect", change),
		router.NewPostRoute("/networks/{id:.*}/disconnect", change),
		router.NewDeleteRoute("/networks/{id:.*}", change),
		router.NewGetRoute("/plugins", plugins),
		router.NewGetRoute("/plugins/{name:.*}/json", plugin),
	}
}

// matchesNetwork applies the filters of a list to one of the two networks, which are built in and never dangling.
func matchesNetwork(f filters.Args, n network.Inspect) bool {
	return f.Match("name", n.Name) &&
		f.Match("id", n.ID) &&
		f.MatchKVList("label", n.Labels) &&
		f.ExactMatch("driver", n.Driver) &&
		f.ExactMatch("scope", n.Scope) &&
		f.ExactMatch("type", "builtin") &&
		is(f, "dangling", false)
}

// waysOut name the alternative to each feature that this engine lacks, by a part of the request's path.
var waysOut = []struct{ path, instead string }{
	{"/session", noBuildKit},
	{"/grpc", noBuildKit},
	{"/build/cancel", noBuildKit},
	{"/images/search", "search: use the registry's web site"},
	{"/networks/", "networks of its own: use --network host, or a network of the swarm (`docker network create " +
		"--driver overlay --attachable`, at the node's socket)"},
	{"/plugins/", "plugins: use a node with Docker"},
}

// notServed answers for what this engine does not have.
func notServed(w http.ResponseWriter, r *http.Request) {
	what := r.Method + " " + r.URL.Path
	for _, way := range waysOut {
		if strings.Contains(r.URL.Path, way.path) {
			what = way.instead
			break
		}
	}
	_ = httputils.WriteJSON(w, http.StatusNotImplemented, map[string]string{
		"message": "the built-in container engine has no " + what,
	})
}
