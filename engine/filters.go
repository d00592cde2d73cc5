package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/containerd/platforms"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/server/router"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/internal/dockertime"
)

// knownFilters are the filters that the engine honours, by route. A route that is not here has none.
var knownFilters = map[string]string{
	"/containers/json": "ancestor before exited expose health id is-task isolation label name network publish since " +
		"status volume",
	"/containers/prune": "label label! until",
	"/build/prune":      "label label! until unused-for",
	"/images/json":      "before dangling label reference since until",
	"/images/prune":     "dangling label label! until",
	"/volumes":          "dangling driver label name",
	"/volumes/prune":    "all label label!",
	"/networks":         "dangling driver id label name scope type",
	"/networks/prune":   "label label! until",
	"/plugins":          "capability enabled",
	"/events": "config container daemon event image label network node plugin scope secret service type " +
		"volume",
}

// checked returns the handler of a route, behind a check of the request's filters and options.
func checked(route router.Route, store *imageStore) httputils.APIFunc {
	path := strings.TrimSuffix(route.Path(), "/")
	known := strings.Fields(knownFilters[path])
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if err := limitBody(path, r); err != nil {
			return err
		}
		if err := httputils.ParseForm(r); err != nil {
			return err
		}
		f, err := filters.FromJSON(r.Form.Get("filters"))
		if err != nil {
			return err
		}
		for _, key := range slices.Sorted(slices.Values(f.Keys())) {
			if !slices.Contains(known, key) {
				return errdefs.InvalidParameter(fmt.Errorf("invalid filter '%s': there are %s", key, known))
			}
		}
		for _, key := range []string{"all", "dangling", "enabled", "is-task"} {
			if _, err := f.GetBoolOrDefault(key, false); err != nil {
				return err
			}
		}
		if _, err := until(f); err != nil {
			return err
		}
		if err := cmp.Or(checkQuery(path, r.Form), checkBody(path, r, store)); err != nil {
			return err
		}
		return route.Handler()(ctx, w, r, vars)
	}
}

// checkQuery refuses the options of a request that the engine does not honour.
func checkQuery(path string, query map[string][]string) error {
	for _, key := range slices.Sorted(maps.Keys(query)) {
		switch {
		case strings.Join(query[key], "") == "":
		case key == "checkpoint", key == "checkpoint-dir":
			return refuse("checkpoints", useDocker)
		case key == "ps_args" && query[key][0] != "-ef":
			return refuse("options of ps", "leave them out")
		case strings.HasPrefix(key, "platform") && strings.HasPrefix(path, "/images/") && path != "/images/create":
			return refuse("images for several platforms", "leave out --platform")
		}
	}
	return nil
}

// platformOf returns the platform that a request names, or nil.
func platformOf(r *http.Request) (*platforms.Platform, error) {
	name := r.Form.Get("platform")
	if name == "" {
		return nil, nil
	}
	p, err := platforms.Parse(name)
	if err != nil {
		return nil, errdefs.InvalidParameter(err)
	}
	return &p, nil
}

// filtersOf returns the filters of a request that has been checked.
func filtersOf(r *http.Request) filters.Args {
	f, _ := filters.FromJSON(r.Form.Get("filters"))
	return f
}

// is reports whether a boolean filter is absent, or equals value.
func is(f filters.Args, key string, value bool) bool {
	wanted, err := f.GetBoolOrDefault(key, value)
	return err == nil && wanted == value
}

// until returns the time of the filter until: a moment, or a duration before now. It is zero without that filter.
func until(f filters.Args) (time.Time, error) {
	at, err := dockertime.Until(f, time.Now())
	return at, errdefs.InvalidParameter(err)
}

// selects reports whether an object passes the filters label, label! and until. If until is invalid, no object passes.
func selects(f filters.Args, labels map[string]string, created time.Time) bool {
	last, err := until(f)
	if err != nil {
		return false
	}
	tooNew := f.Contains("until") && created.After(last)
	excluded := f.Contains("label!") && f.MatchKVList("label!", labels)
	return !tooNew && !excluded && f.MatchKVList("label", labels)
}
