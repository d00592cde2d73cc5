package apiserver

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/state/feature"
)

// ifSupported returns a route's handler, behind the check that the swarm has the feature that the route needs. A
// swarm's level never falls, so the handler can rely on it.
func (s *Server) ifSupported(rt *route) httputils.APIFunc {
	needed := feature.OfRoute(rt.method, rt.path)
	if needed == feature.Base {
		return rt.handler
	}
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		_, v, err := s.backend.View()
		if err != nil {
			return err
		}
		if err := needed.Check(v.Level()); err != nil {
			return err
		}
		return rt.handler(ctx, w, r, vars)
	}
}
