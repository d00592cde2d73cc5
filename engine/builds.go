package engine

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/server/router"
	buildtypes "github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/engine/build"
)

// buildRoutes are the routes of Docker's API for builds. Docker's own router for them would bring BuildKit along.
type buildRoutes struct {
	builder *build.Builder
}

// Routes implements router.Router.
func (r buildRoutes) Routes() []router.Route {
	return []router.Route{router.NewPostRoute("/build", r.build), router.NewPostRoute("/build/prune", r.prune)}
}

// noBuildKit answers the routes that only BuildKit's clients use.
const noBuildKit = "BuildKit: use `meshswarm build`, or `docker build` with DOCKER_BUILDKIT=0"

// features are what /_ping tells the docker command, so that it does not ask for BuildKit.
func features() map[string]bool { return map[string]bool{"buildkit": false} }

func (r buildRoutes) build(ctx context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
	return r.builder.Build(ctx, w, req)
}

// prune empties the build cache: down to a size, or of what has not been used since a time.
func (r buildRoutes) prune(ctx context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
	var limit int64
	for _, key := range []string{"keep-storage", "reserved-space", "max-used-space", "min-free-space"} {
		size, err := strconv.ParseUint(cmp.Or(req.Form.Get(key), "0"), 10, 63)
		if err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("%s must be a number of bytes: %w", key, err))
		}
		limit = max(limit, int64(size))
		if size > 0 && key == "min-free-space" {
			return refuse("pruning by free space", "use --keep-storage")
		}
	}
	f, age := filtersOf(req), filters.NewArgs()
	for _, value := range append(f.Get("until"), f.Get("unused-for")...) { // the second is the older name
		age.Add("until", value)
	}
	since, err := until(age)
	switch {
	case err != nil:
		return err
	case !since.IsZero() && limit > 0:
		return refuse("pruning by age and size at once", "prune twice")
	case !since.IsZero():
		limit = math.MaxInt64
	}
	var freed int64
	if !f.Contains("label") { // nothing in the cache has a label
		if freed, err = r.builder.Prune(ctx, limit, since); err != nil {
			return err
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, buildtypes.CachePruneReport{SpaceReclaimed: uint64(freed)})
}
