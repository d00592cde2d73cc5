package access

import (
	"maps"
	"net/http"
	"strings"
	"sync"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
)

const logParams = "follow stdout stderr since until timestamps tail details"

// rules has every request that a viewer may make, by method and route. Everything else is for admins.
var rules = sync.OnceValue(func() map[string]*Rule {
	all := dockerRules()
	for _, route := range api.Routes() {
		maps.Copy(all, rulesOf(route))
	}
	return all
})

// rulesOf returns the rules for one of meshswarm's own routes.
func rulesOf(route *api.Route) map[string]*Rule {
	switch viewer := route.Viewer; {
	case viewer == nil:
		return nil
	case viewer.InTask:
		found := map[string]*Rule{}
		for path, rule := range taskEngineRules()[route.Method] {
			found[strings.Replace(route.String(), "{path...}", "engine/"+path, 1)] = rule
		}
		return found
	default:
		rule := &Rule{Stream: route.Streams, params: viewer.Params, fields: viewer.Fields}
		if viewer.NeedsLogs {
			rule.needs = needsLogs
		}
		return map[string]*Rule{route.String(): rule}
	}
}

// taskEngineRules returns the rules for Docker's requests to a task's engine, by method and path. In a path, * stands
// for an exec's ID.
func taskEngineRules() map[string]map[string]*Rule {
	return map[string]map[string]*Rule{
		http.MethodHead: {"_ping": {}},
		http.MethodGet: {
			"_ping":                 {},
			"containers/task/stats": {fields: allowlist.ContainerStats, params: "stream one-shot", Stream: true},
			"containers/task/top":   {needs: needsExec},
			"exec/*/json":           {needs: needsExec, fields: allowlist.Exec},
		},
		http.MethodPost: {
			"containers/task/exec": {needs: needsExec, body: unprivileged},
			"exec/*/start":         {needs: needsExec, Stream: true, upgrades: true},
			"exec/*/resize":        {needs: needsExec, params: "h w"},
		},
	}
}

// dockerRules returns the rules for Docker's routes.
func dockerRules() map[string]*Rule {
	object := func(list allowlist.List, params string) *Rule { return &Rule{fields: list, params: params} }
	ping, logs := &Rule{}, &Rule{needs: needsLogs, params: logParams, Stream: true}
	events := &Rule{fields: allowlist.Event, params: "since until filters", Stream: true, keeps: visibleEvent}
	return map[string]*Rule{
		"GET /_ping":          ping,
		"HEAD /_ping":         ping,
		"GET /version":        object(allowlist.Version, ""),
		"GET /info":           object(allowlist.Info, ""),
		"GET /events":         events,
		"GET /nodes":          object(allowlist.Node, "filters"),
		"GET /nodes/{id}":     object(allowlist.Node, ""),
		"GET /services":       object(allowlist.Service, "filters status"),
		"GET /services/{id}":  object(allowlist.Service, "insertDefaults"),
		"GET /tasks":          object(allowlist.Task, "filters"),
		"GET /tasks/{id}":     object(allowlist.Task, ""),
		"GET /secrets":        object(allowlist.Content, "filters"),
		"GET /secrets/{id}":   object(allowlist.Content, ""),
		"GET /configs":        object(allowlist.Content, "filters"),
		"GET /configs/{id}":   object(allowlist.Content, ""),
		"GET /networks":       object(allowlist.Network, "filters"),
		"GET /networks/":      object(allowlist.Network, "filters"),
		"GET /networks/{id}":  object(allowlist.Network, "scope verbose"),
		"GET /volumes":        object(allowlist.DockerVolumes, "filters"),
		"GET /volumes/{name}": object(allowlist.Volume, ""),

		"GET /services/{id}/logs": logs,
		"GET /tasks/{id}/logs":    logs,
	}
}
