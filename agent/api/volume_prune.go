package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"regexp"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/api/types/volume"
)

// pruneAnonymousVersion is the API version since which pruning only removes anonymous volumes, unless the filter "all"
// is set. In older versions it removes every volume that no container uses.
const pruneAnonymousVersion = "1.42"

// anonymousVolume matches the names that engines give to anonymous volumes.
var anonymousVolume = regexp.MustCompile(`^[0-9a-f]{64}$`)

// pruneVolumes gives a request the meaning that it has for the client even if the engine is older. Passed on unchanged,
// a harmless prune would remove the data of every service that does not run at the moment.
func (e *engine) pruneVolumes(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	p, err := e.ping(ctx)
	if err != nil {
		return err
	}
	if !versions.LessThan(p.version, pruneAnonymousVersion) ||
		versions.LessThan(cmp.Or(vars["version"], MaxVersion), pruneAnonymousVersion) {
		return e.proxy(ctx, w, r, vars)
	}
	f, err := filters.FromJSON(r.FormValue("filters"))
	if err != nil {
		return err
	}
	all, err := f.GetBoolOrDefault("all", false)
	if err != nil {
		return err
	}
	for _, v := range f.Get("all") {
		f.Del("all", v)
	}
	if all {
		if r.URL.RawQuery, err = filterQuery(f); err != nil {
			return err
		}
		return e.proxy(ctx, w, r, vars)
	}
	if err := f.Validate(map[string]bool{"label": true, "label!": true}); err != nil {
		return err
	}
	out, err := e.pruneAnonymous(ctx, f)
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// pruneAnonymous removes the anonymous volumes that match and that no container uses.
func (e *engine) pruneAnonymous(ctx context.Context, f filters.Args) (volume.PruneReport, error) {
	out := volume.PruneReport{VolumesDeleted: []string{}}
	var unused volume.ListResponse
	query := url.Values{"filters": {`{"dangling":["true"]}`}}
	if err := e.query(ctx, "", http.MethodGet, "/volumes", query, &unused); err != nil {
		return out, err
	}
	version, err := e.negotiate(ctx, "")
	if err != nil {
		return out, err
	}
	var failed error
	for _, v := range unused.Volumes {
		if !anonymousVolume.MatchString(v.Name) || f.Contains("label") && !f.MatchKVList("label", v.Labels) ||
			f.Contains("label!") && f.MatchKVList("label!", v.Labels) {
			continue
		}
		resp, err := e.do(ctx, http.MethodDelete, "/v"+version+"/volumes/"+v.Name, nil, nil)
		if err != nil {
			return out, err
		}
		body, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10)) // the text of an error, if any
		resp.Body.Close()
		switch resp.StatusCode {
		case http.StatusNoContent:
			out.VolumesDeleted = append(out.VolumesDeleted, v.Name)
		case http.StatusNotFound, http.StatusConflict: // removed, or used by now
		default:
			failed = errors.Join(failed, &engineError{code: resp.StatusCode, body: body})
		}
	}
	if len(out.VolumesDeleted) == 0 {
		return out, failed
	}
	return out, nil
}

func filterQuery(f filters.Args) (string, error) {
	text, err := filters.ToJSON(f)
	if text == "" || err != nil {
		return "", err
	}
	return url.Values{"filters": {text}}.Encode(), nil
}
