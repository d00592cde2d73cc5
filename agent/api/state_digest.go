package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

func (s *Server) digest(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	c, err := s.backend.manager()
	if err != nil {
		return err
	}
	v, sum := c.Store().View(), sha256.New()
	if err := v.Snapshot(sum); err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK,
		ownapi.StateDigest{Index: v.Index(), SHA256: hex.EncodeToString(sum.Sum(nil))})
}
