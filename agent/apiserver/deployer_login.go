package apiserver

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
)

// checkDeployersLogin has the engine try a login, which it does not store. Every failure has the status 400: with a
// registry's 403, the command would assume a manager of 0.6, which checks no logins for deployers.
func (s *Server) checkDeployersLogin(
	ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string,
) error {
	var login registry.AuthConfig
	if err := httputils.ReadJSON(r, &login); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	answer, err := s.cfg.Engine.RegistryLogin(ctx, login)
	if err != nil {
		return apierr.Invalid("the login has failed: %v", err)
	}
	return httputils.WriteJSON(w, http.StatusOK, answer)
}
