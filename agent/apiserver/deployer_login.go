package apiserver

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
)

// checkDeployersLogin has the engine try a login, which it does not store. Every failure has the status 400: a
// registry's 403 would read as a refusal of the deployer, and 0.7's command would store the login unchecked.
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
