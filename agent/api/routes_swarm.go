package api

import (
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
)

// The routes about the swarm's state and metrics, its sites, its webhooks and its users.

// RouteIndex returns the index of the leader's store and the swarm's level, in headers.
var RouteIndex = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/index", ServedBy: ByLeader,
	Viewer:   &ViewerRule{},
	Deployer: DeployerRule{Gets: Everything},
})

// RouteState returns the digest of a manager's own state.
var RouteState = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/state", ServedBy: ByManager,
})

// RouteMoveIngress moves the ingress network to another subnet.
var RouteMoveIngress = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/ingress/move", ServedBy: ByLeader,
})

// RouteStats returns the last measurement of the swarm.
var RouteStats = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/stats", ServedBy: ByManager,
	Viewer:   &ViewerRule{Fields: allowlist.Stats},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteServiceStats returns a service's metrics.
var RouteServiceStats = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/stats/services/{id}", ServedBy: ByManager,
	Viewer:   &ViewerRule{Fields: allowlist.ServiceHistory},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteNodeStats returns a node's metrics.
var RouteNodeStats = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/stats/nodes/{id}", ServedBy: ByManager,
	Viewer: &ViewerRule{Fields: allowlist.NodeHistory},
})

// RouteMetrics returns numbers for Prometheus, with the names of services, tasks, nodes and stacks.
var RouteMetrics = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/metrics", ServedBy: ByManager,
	Viewer: &ViewerRule{},
})

// RouteSites lists the sites.
var RouteSites = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/sites", ServedBy: ByLeader,
	Viewer:   &ViewerRule{Fields: allowlist.Site},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteSiteAuthority returns the certificate of the CA for private domains.
var RouteSiteAuthority = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/sites/authority", ServedBy: ByLeader,
	Viewer:   &ViewerRule{Fields: allowlist.SiteAuthority},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteRetrySite asks the CA again for a domain's certificate.
var RouteRetrySite = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/sites/{name}/retry", ServedBy: ByLeader,
})

// RouteWebhooks lists the webhooks.
var RouteWebhooks = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/webhooks", ServedBy: ByLeader,
})

// RouteCreateWebhook adds a webhook.
var RouteCreateWebhook = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/webhooks/create", ServedBy: ByLeader,
})

// RouteTestWebhook sends a test message.
var RouteTestWebhook = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/webhooks/{name}/test", ServedBy: ByLeader,
})

// RouteRemoveWebhook removes a webhook.
var RouteRemoveWebhook = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/webhooks/{name}", ServedBy: ByLeader,
})

// RouteSelf returns the caller's Rights.
var RouteSelf = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/access/self", ServedBy: ByNode,
	Viewer:   &ViewerRule{Fields: allowlist.Rights},
	Deployer: DeployerRule{Gets: Everything},
})

// RouteUsers lists the users who have access.
var RouteUsers = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/access", ServedBy: ByLeader,
})

// RouteAddUser gives a user access.
var RouteAddUser = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/access/create", ServedBy: ByLeader,
	RecordsUser: true,
})

// RouteUpdateUser changes a user, whose access file stays valid.
var RouteUpdateUser = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/access/{name}/update", ServedBy: ByLeader,
})

// RouteRemoveUser revokes a user's access.
var RouteRemoveUser = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/access/{name}", ServedBy: ByLeader,
})
