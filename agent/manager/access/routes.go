package access

import (
	"sync"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/logs"
)

const (
	logParams = "follow stdout stderr since until timestamps tail details"
	// taskEngine is the path prefix of the rules for requests to a task's engine. In them, * stands for an exec's ID.
	taskEngine = " /meshswarm/tasks/{id}/engine/"
)

// rules lists every request that a viewer may make, by method and route. Everything else is for admins.
var rules = sync.OnceValue(func() map[string]*Rule {
	object := func(list allowlist.List, params string) *Rule { return &Rule{fields: list, params: params} }
	stream := func(list allowlist.List, params string) *Rule {
		return &Rule{fields: list, params: params, Stream: true}
	}
	search := &Rule{needs: needsLogs, params: logs.Params, Stream: true}
	ping, logs := &Rule{}, &Rule{needs: needsLogs, params: logParams, Stream: true}
	events := stream(allowlist.Event, "since until filters")
	events.keeps = visibleEvent
	return map[string]*Rule{
		"GET /_ping":             ping,
		"HEAD /_ping":            ping,
		"GET /version":           object(allowlist.Version, ""),
		"GET /info":              object(allowlist.Info, ""),
		"GET /events":            events,
		"GET /nodes":             object(allowlist.Node, "filters"),
		"GET /nodes/{id}":        object(allowlist.Node, ""),
		"GET /services":          object(allowlist.Service, "filters status"),
		"GET /services/{id}":     object(allowlist.Service, "insertDefaults"),
		"GET /tasks":             object(allowlist.Task, "filters"),
		"GET /tasks/{id}":        object(allowlist.Task, ""),
		"GET /secrets":           object(allowlist.Content, "filters"),
		"GET /secrets/{id}":      object(allowlist.Content, ""),
		"GET /configs":           object(allowlist.Content, "filters"),
		"GET /configs/{id}":      object(allowlist.Content, ""),
		"GET /networks":          object(allowlist.Network, "filters"),
		"GET /networks/":         object(allowlist.Network, "filters"),
		"GET /networks/{id}":     object(allowlist.Network, "scope verbose"),
		"GET /volumes":           object(allowlist.DockerVolumes, "filters"),
		"GET /volumes/{name}":    object(allowlist.Volume, ""),
		"GET /meshswarm/volumes": object(allowlist.Volumes, "filters node size"),
		"GET /meshswarm/machine": object(allowlist.Machine, ""),
		"GET " + api.PathSelf:    object(allowlist.Rights, ""),

		"GET /meshswarm/services/{id}/explain": object(allowlist.Explanation, ""),
		"GET /meshswarm/runs":                  object(allowlist.Runs, ""),
		"GET /meshswarm/index":                 {},
		"GET /meshswarm/metrics":               {}, // numbers, with the names of services, tasks, nodes and stacks
		"GET /meshswarm/stats":                 object(allowlist.Stats, ""),
		"GET /meshswarm/stats/services/{id}":   object(allowlist.ServiceHistory, ""),
		"GET /meshswarm/stats/nodes/{id}":      object(allowlist.NodeHistory, ""),

		"GET /meshswarm/stacks/{name}/history": object(allowlist.Deploy, ""),

		"GET /meshswarm/sites":           object(allowlist.Site, ""),
		"GET /meshswarm/sites/authority": object(allowlist.SiteAuthority, ""),

		"GET /services/{id}/logs": logs,
		"GET /tasks/{id}/logs":    logs,

		"GET /meshswarm/services/{id}/egress": {needs: needsLogs, fields: allowlist.Egress},

		"GET /meshswarm/logs":               search,
		"GET /meshswarm/stacks/{name}/logs": search,

		"GET" + taskEngine + "_ping":                 ping,
		"HEAD" + taskEngine + "_ping":                ping,
		"GET" + taskEngine + "containers/task/stats": stream(allowlist.ContainerStats, "stream one-shot"),
		"GET" + taskEngine + "containers/task/top":   {needs: needsExec},
		"POST" + taskEngine + "containers/task/exec": {needs: needsExec, body: unprivileged},
		"POST" + taskEngine + "exec/*/start":         {needs: needsExec, Stream: true, upgrades: true},
		"POST" + taskEngine + "exec/*/resize":        {needs: needsExec, params: "h w"},
		"GET" + taskEngine + "exec/*/json":           {needs: needsExec, fields: allowlist.Exec},
	}
})
