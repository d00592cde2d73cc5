package api

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// probePeers answers GET /meshswarm/peers: which other nodes this one reaches through the mesh.
func (s *Server) probePeers(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	probes := []ownapi.PeerProbe{}
	if s.cfg.Dialer != nil {
		o := ownapi.ProbeOptions{Node: r.FormValue("node"), Measure: httputils.BoolValue(r, "measure")}
		probes = append(probes, s.cfg.Dialer.ProbePeers(ctx, o)...)
	}
	return httputils.WriteJSON(w, http.StatusOK, probes)
}
