package api

import (
	"context"
	"net/http"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// deployerRule allows deployers one route. Whatever has no rule is for admins.
type deployerRule struct {
	// params are the names that the query may have, separated by spaces.
	params string
	// serve answers in place of the router's handler. A path that the router leaves to the engine needs it.
	serve func(s *Server, ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error
	// asViewer reduces the answer to what a viewer gets.
	asViewer bool
	// streams leaves the request's body to the handler, which has to limit it, and allows upgrades of the connection.
	streams bool
}

// deployerRules returns the rules by method and path, which is a pattern as in the router.
func deployerRules() map[string]deployerRule {
	return map[string]deployerRule{
		"GET /_ping":             {},
		"HEAD /_ping":            {},
		"GET /version":           {asViewer: true},
		"GET /info":              {asViewer: true},
		"GET " + ownapi.PathSelf: {},
	}
}
