package apiserver

import (
	"context"
	"net/http"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/dockertime"
)

// serveDiskUsage answers api.RouteNodeDF.
func (s *Server) serveDiskUsage(ctx context.Context, w http.ResponseWriter, _ *http.Request) error {
	m, _ := s.cfg.Member()
	if m.Space == nil {
		return apierr.Unavailable("this node is in no swarm")
	}
	return httputils.WriteJSON(w, http.StatusOK, m.Space.Usage(ctx))
}

// servePrune answers api.RouteNodePrune.
func (s *Server) servePrune(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	m, _ := s.cfg.Member()
	if m.Space == nil {
		return apierr.Unavailable("this node is in no swarm")
	}
	pruned, err := m.Space.Prune(ctx, httputils.BoolValue(r, "all"))
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, pruned)
}

// makeRoom frees the node's own caches if its disk is nearly full.
func (s *Server) makeRoom(ctx context.Context) {
	if m, _ := s.cfg.Member(); m.Space != nil {
		m.Space.MakeRoom(ctx)
	}
}

// build passes an admin's build to the engine.
func (s *Server) build(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	s.makeRoom(ctx)
	var check func(dockerfile []byte) error
	if b, ok := s.cfg.StackBuilder.(proxiedBuilder); ok {
		note, withLogin := addProxyArgs(r, b.ProxyForEngine())
		if note != "" {
			w = notedBuild{w, note}
		}
		check = func(dockerfile []byte) error { return refuseDeclared(dockerfile, withLogin) }
	}
	return s.engine.proxyBuild(ctx, w, r, vars, check)
}

// pruneImages answers `docker image prune`. The engine would also remove the images that only a stopped service or a
// rollback needs, which may exist nowhere else.
func (s *Server) pruneImages(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	m, _ := s.cfg.Member()
	if m.Space == nil || r.Method != http.MethodPost {
		return s.engine.proxy(ctx, w, r, vars)
	}
	selects, err := pruneSelector(r.URL.Query().Get("filters"), s.cfg.Now())
	if err != nil {
		return apierr.Invalid("%w", err)
	}
	report, err := m.Space.PruneImages(ctx, selects)
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, report)
}

// pruneSelector returns a function that reports whether Docker's filters for pruning select an image.
func pruneSelector(encoded string, now time.Time) (func(image.Summary) bool, error) {
	f, err := filters.FromJSON(encoded)
	if err != nil {
		return nil, err
	}
	if err := f.Validate(map[string]bool{"dangling": true, "label": true, "label!": true, "until": true}); err != nil {
		return nil, err
	}
	onlyUntagged, err := f.GetBoolOrDefault("dangling", true)
	if err != nil {
		return nil, err
	}
	until, err := dockertime.Until(f, now)
	if err != nil {
		return nil, apierr.Invalid("%w", err)
	}
	return func(i image.Summary) bool {
		tagged := onlyUntagged && len(i.RepoTags) > 0
		tooNew := f.Contains("until") && i.Created > until.Unix()
		excluded := f.Contains("label!") && f.MatchKVList("label!", i.Labels)
		return !tagged && !tooNew && !excluded && f.MatchKVList("label", i.Labels)
	}, nil
}
