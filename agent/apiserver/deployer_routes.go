package apiserver

import (
	"context"
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api"
)

// deployerRule allows deployers one of Docker's routes. Whatever has no rule is for admins. A route of control.Backend
// is served by a backend that is limited to the deployer's stacks. Any other route needs serve or gets.
type deployerRule struct {
	// gets is api.OwnObjects, unless it is set.
	gets api.Extent
	// params lists the allowed query parameters, separated by spaces.
	params string
	// serve answers in place of the router's handler. A path that the router leaves to the engine needs it.
	serve func(s *Server, ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error
	// streams leaves the request's body to the handler, which has to limit it, and allows upgrades of the connection.
	streams bool
}

// deployerRules returns the rules by method and path, which is a pattern as in the router.
func deployerRules() map[string]deployerRule {
	list, update := deployerRule{params: "filters"}, deployerRule{params: "version"}
	taskLogs := deployerRule{params: "follow stdout stderr since until timestamps tail details"}
	networks := deployerRule{params: "filters", serve: (*Server).listOwnNetworks}
	return map[string]deployerRule{
		"GET /_ping":   {gets: api.Everything},
		"HEAD /_ping":  {gets: api.Everything},
		"GET /version": {gets: api.AsViewer},
		"GET /info":    {gets: api.AsViewer},

		"GET /swarm":      {},
		"GET /nodes":      list,
		"GET /nodes/{id}": {},

		"GET /services":              {params: "filters status"},
		"GET /services/{id}":         {params: "insertDefaults"},
		"GET /services/{id}/logs":    taskLogs,
		"POST /services/create":      {},
		"POST /services/{id}/update": {params: "version registryAuthFrom rollback"},
		"DELETE /services/{id}":      {},

		"GET /tasks":           list,
		"GET /tasks/{id}":      {},
		"GET /tasks/{id}/logs": taskLogs,

		"GET /secrets":              list,
		"GET /secrets/{id}":         {},
		"POST /secrets/create":      {},
		"POST /secrets/{id}/update": update,
		"DELETE /secrets/{id}":      {},
		"GET /configs":              list,
		"GET /configs/{id}":         {},
		"POST /configs/create":      {},
		"POST /configs/{id}/update": update,
		"DELETE /configs/{id}":      {},

		"GET /networks":         networks,
		"GET /networks/":        networks,
		"GET /networks/{id}":    {params: "scope verbose", serve: (*Server).inspectOwnNetwork},
		"POST /networks/create": {serve: (*Server).createOwnNetwork},
		"DELETE /networks/{id}": {serve: (*Server).deleteOwnNetwork},

		"GET /volumes":        {params: "filters", serve: (*Server).listOwnClusterVolumes},
		"GET /volumes/{name}": {serve: (*Server).inspectOwnVolume},
	}
}
