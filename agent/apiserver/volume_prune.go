package apiserver

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// Volumes is what a member of a swarm does when Docker's routes change the volumes of its engine.
type Volumes interface {
	// Changed makes the node report its volumes.
	Changed()
	// Needed returns which of some volumes services need, or may need.
	Needed(ctx context.Context, names []string) ([]string, error)
	// Prune removes the unused volumes that match and are not Needed. Without all, it spares the named ones.
	Prune(ctx context.Context, all bool, matches func(*volume.Volume) bool) (
		removed []state.EngineVolume, reclaimed uint64, _ error)
	// Remove calls remove for a volume that a user has named, and records that its tasks may start empty.
	Remove(ctx context.Context, name string, remove func() error) error
}

func (s *Server) deleteEngineVolume(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	m, _ := s.cfg.Member()
	if m.Volumes == nil {
		return s.engine.proxy(ctx, w, r, vars)
	}

	path := "/volumes/" + url.PathEscape(vars["name"])
	err := m.Volumes.Remove(ctx, vars["name"], func() error {
		return s.engine.send(ctx, vars["version"], http.MethodDelete, path, r.URL.Query(), nil, nil)
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// deleteContainer removes a container without its anonymous volumes if a service needs one of them.
func (s *Server) deleteContainer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	m, _ := s.cfg.Member()
	if m.Volumes == nil || !httputils.BoolValue(r, "v") {
		return s.engine.proxy(ctx, w, r, vars)
	}

	var found struct{ Mounts []container.MountPoint }
	if err := s.engine.container(ctx, vars["version"], vars["id"], &found); err != nil {
		return err
	}

	var anonymous []string
	for _, at := range found.Mounts {
		if anonymousVolume.MatchString(at.Name) {
			anonymous = append(anonymous, at.Name)
		}
	}
	needed, err := m.Volumes.Needed(ctx, anonymous)
	if err != nil {
		return err
	}

	if len(needed) > 0 {
		query := r.URL.Query()
		query.Del("v")
		r.URL.RawQuery = query.Encode()
	}
	return s.engine.proxy(ctx, w, r, vars)
}

// pruneVolumes keeps the volumes that services need, even if no container uses them.
func (s *Server) pruneVolumes(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	m, _ := s.cfg.Member()
	nodeState := s.cfg.Node.Status().State
	isUninformed := nodeState != swarm.LocalNodeStateActive && nodeState != swarm.LocalNodeStateInactive
	if m.Volumes == nil && !isUninformed {
		return s.engine.pruneVolumes(ctx, w, r, vars)
	}

	f, all, err := pruneFilters(r, vars["version"])
	if err != nil {
		return err
	}

	out := volume.PruneReport{VolumesDeleted: []string{}}
	if m.Volumes == nil { // the node is locked, or is still starting
		if out, err = s.engine.pruneAnonymous(ctx, f); err != nil {
			return err
		}
		return httputils.WriteJSON(w, http.StatusOK, out)
	}

	matches := func(v *volume.Volume) bool { return control.MatchPruneLabels(f, v.Labels) }
	removed, reclaimed, err := m.Volumes.Prune(ctx, all, matches)
	if err != nil {
		return err
	}

	out.SpaceReclaimed = reclaimed
	for _, v := range removed {
		out.VolumesDeleted = append(out.VolumesDeleted, v.Name)
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// pruneFilters returns the filters of a request to prune volumes, and whether it includes those with names.
func pruneFilters(r *http.Request, version string) (_ filters.Args, all bool, _ error) {
	f, err := filters.FromJSON(r.FormValue("filters"))
	if err != nil {
		return f, false, err
	}
	if err := f.Validate(map[string]bool{"all": true, "label": true, "label!": true}); err != nil {
		return f, false, err
	}

	all, err = f.GetBoolOrDefault("all", false)
	return f, all || versions.LessThan(cmp.Or(version, MaxVersion), pruneAnonymousVersion), err
}

// pruneAnonymousVersion is the API version since which pruning only removes anonymous volumes, unless the filter "all"
// is set. In older versions it removes every volume that no container uses.
const pruneAnonymousVersion = "1.42"

// anonymousVolume matches the names that engines give to anonymous volumes.
var anonymousVolume = lazyregexp.New(`^[0-9a-f]{64}$`)

// pruneVolumes emulates pruning only anonymous volumes on an engine that is older than pruneAnonymousVersion. Passed on
// unchanged, a harmless prune would remove the data of every service that is not running at the moment.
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
	var failed error
	for _, v := range unused.Volumes {
		if !anonymousVolume.MatchString(v.Name) || !control.MatchPruneLabels(f, v.Labels) {
			continue
		}
		err := e.send(ctx, "", http.MethodDelete, "/volumes/"+v.Name, nil, nil, nil)
		switch answer, answered := errors.AsType[*engineError](err); {
		case err == nil:
			out.VolumesDeleted = append(out.VolumesDeleted, v.Name)
		case !answered:
			return out, err
		case answer.code != http.StatusNotFound && answer.code != http.StatusConflict: // those: removed, or used by now
			failed = errors.Join(failed, err)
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
