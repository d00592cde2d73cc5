package apiserver

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
)

// ifSupported returns a route's handler, behind the check that the swarm has the feature that the route needs. A
// swarm's level never falls, so the handler can rely on it.
func (s *Server) ifSupported(rt *route) httputils.APIFunc {
	if rt.Needs == nil || rt.ServedBy == api.ByNamedNode { // onNode asks the node's own level
		return rt.handler
	}
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		_, v, err := s.backend.View()
		if err != nil {
			return err
		}
		if err := rt.Needs.Check(v.Level()); err != nil {
			return err
		}
		return rt.handler(ctx, w, r, vars)
	}
}
