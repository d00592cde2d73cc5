package apiserver

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// maxRefusalsAnswer limits what a manager reads from one node.
const maxRefusalsAnswer = 256 << 10

// serveRefusals answers api.RouteNodeRefusals.
func (s *Server) serveRefusals(_ context.Context, w http.ResponseWriter, r *http.Request) error {
	return httputils.WriteJSON(w, http.StatusOK, s.ownRefusals(r.URL.Query().Get("service")))
}

func (s *Server) ownRefusals(serviceID string) []api.RefusedDestination {
	if m, _ := s.cfg.Member(); m.Refusals != nil {
		return m.Refusals(serviceID)
	}
	return nil
}

// askRefusals is control.Backend.AskRefusals.
func (s *Server) askRefusals(
	ctx context.Context, n *state.Node, serviceID string,
) (refused []api.RefusedDestination, _ error) {
	if n.ID == s.cfg.Node.Status().NodeID {
		return s.ownRefusals(serviceID), nil
	}
	body, err := s.getFromNode(ctx, n, api.RouteNodeRefusals, url.Values{"service": {serviceID}})
	if err != nil {
		return nil, err
	}
	defer body.Close()
	if err := json.NewDecoder(io.LimitReader(body, maxRefusalsAnswer)).Decode(&refused); err != nil {
		return nil, err
	}
	return refused, nil
}
