package apiserver

import (
	"context"
	"maps"
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
)

// deployerRule allows deployers one route. Whatever has no rule is for admins. A route of control.Backend is served by
// a backend that is limited to the deployer's stacks. Any other route needs serve, asViewer, public or ofStack.
type deployerRule struct {
	// params lists the allowed query parameters, separated by spaces.
	params string
	// serve answers in place of the router's handler. A path that the router leaves to the engine needs it.
	serve func(s *Server, ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error
	// asViewer reduces the answer to what a viewer gets.
	asViewer bool
	// public is set if the answer tells nothing about any stack.
	public bool
	// ofStack is set if the route is only about the stack {name}, which has to be one of the deployer's.
	ofStack bool
	// streams leaves the request's body to the handler, which has to limit it, and allows upgrades of the connection.
	streams bool
	// inTask allows upgrades, too, and a body of maxTaskBody.
	inTask bool
}

// maxTaskBody limits a request to a task's container, which may stay open.
const maxTaskBody = 64 << 10

// deployerRules returns the rules by method and path, which is a pattern as in the router.
func deployerRules() map[string]deployerRule {
	list, update := deployerRule{params: "filters"}, deployerRule{params: "version"}
	taskLogs := deployerRule{params: "follow stdout stderr since until timestamps tail details"}
	networks := deployerRule{params: "filters", serve: (*Server).listOwnNetworks}
	task := deployerRule{
		params: "stream one-shot stdin stdout stderr h w", inTask: true, serve: (*Server).proxyOwnTask,
	}
	rules := map[string]deployerRule{
		"GET /_ping":             {public: true},
		"HEAD /_ping":            {public: true},
		"GET /version":           {asViewer: true},
		"GET /info":              {asViewer: true},
		"GET " + api.PathMachine: {asViewer: true},
		"GET " + api.PathSelf:    {public: true},
		"GET " + api.PathIndex:   {public: true},

		"GET /swarm":                {},
		"GET /nodes":                list,
		"GET /nodes/{id}":           {},
		"POST " + api.PathNodeCheck: {serve: (*Server).checkOwnData},

		"GET /services":                {params: "filters status"},
		"GET /services/{id}":           {params: "insertDefaults"},
		"GET /services/{id}/logs":      taskLogs,
		"POST /services/create":        {},
		"POST /services/{id}/update":   {params: "version registryAuthFrom rollback"},
		"DELETE /services/{id}":        {},
		"POST " + api.PathServiceLogin: {params: api.ParamImage},
		"GET " + api.PathEgress:        {},
		"GET " + api.PathRuns:          {},
		"POST " + api.PathRun:          {},

		"GET /tasks":                   list,
		"GET /tasks/{id}":              {},
		"GET /tasks/{id}/logs":         taskLogs,
		"GET " + api.PathTask:          task,
		"HEAD " + api.PathTask:         task,
		"POST " + api.PathTask:         task,
		"POST " + api.PathCreateOneOff: {},
		"POST " + api.PathStartOneOff:  {},
		"POST " + api.PathStopOneOff:   {},
		"DELETE " + api.PathOneOff:     {},

		"GET /secrets":                  list,
		"GET /secrets/{id}":             {},
		"POST /secrets/create":          {},
		"POST /secrets/{id}/update":     update,
		"DELETE /secrets/{id}":          {},
		"POST " + api.PathCompareSecret: {},
		"GET " + api.PathSecretFiles:    {serve: (*Server).listProjectFiles},
		"POST " + api.PathSecretFiles:   {serve: (*Server).readProjectFiles},
		"GET /configs":                  list,
		"GET /configs/{id}":             {},
		"POST /configs/create":          {},
		"POST /configs/{id}/update":     update,
		"DELETE /configs/{id}":          {},

		"GET /networks":         networks,
		"GET /networks/":        networks,
		"GET /networks/{id}":    {params: "scope verbose", serve: (*Server).inspectOwnNetwork},
		"POST /networks/create": {serve: (*Server).createOwnNetwork},
		"DELETE /networks/{id}": {serve: (*Server).deleteOwnNetwork},

		"GET /volumes":           {params: "filters", serve: (*Server).listOwnClusterVolumes},
		"GET /volumes/{name}":    {serve: (*Server).inspectOwnVolume},
		"GET " + api.PathVolumes: {params: "filters size"},

		"GET " + api.PathSites:         {},
		"GET " + api.PathSiteAuthority: {},
		"GET " + api.PathStats:         {serve: (*Server).getOwnStats},
		"GET " + api.PathServiceStats:  {serve: (*Server).getOwnServiceStats},
	}
	maps.Copy(rules, deployerStackRules())
	return rules
}

// deployerStackRules returns the rules for whole stacks.
func deployerStackRules() map[string]deployerRule {
	ofStack := deployerRule{ofStack: true}
	return map[string]deployerRule{
		"POST " + api.PathDryRun:        {serve: (*Server).dryRunOwn},
		"POST " + api.PathCheckStack:    ofStack,
		"POST " + api.PathSubmitDeploy:  ofStack,
		"GET " + api.PathDeployProgress: {ofStack: true, params: "number from services"},
		"GET " + api.PathDeploys:        ofStack,
		"DELETE " + api.PathDeploys:     ofStack,
		"POST " + api.PathStopStack:     {ofStack: true, params: "force"},
		"POST " + api.PathStartStack:    ofStack,
		"POST " + api.PathRotated:       {ofStack: true, params: "kind of"},

		"GET " + api.PathStackVolumes:    ofStack,
		"POST " + api.PathDiscardVolumes: ofStack,

		"GET " + api.PathStackLogs: {ofStack: true, params: logs.Params},
	}
}
