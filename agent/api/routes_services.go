package api

import (
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/logs"
)

// The routes about services, their tasks and their images.

const (
	taskPath = "/meshswarm/tasks/{id}/{path...}"
	// taskParams are the parameters of the requests that a deployer may pass to a task's engine.
	taskParams = "stream one-shot stdin stdout stderr h w"
)

// RouteExplain says why a service's tasks run where they do.
var RouteExplain = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/services/{id}/explain", ServedBy: ByLeader,
	Viewer: &ViewerRule{Fields: allowlist.Explanation},
})

// RouteEgress says what a service may reach outside the swarm, and what it was refused.
var RouteEgress = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/services/{id}/egress", ServedBy: ByLeader,
	Viewer:   &ViewerRule{NeedsLogs: true, Fields: allowlist.Egress},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteRebalance spreads a service's replicas evenly.
var RouteRebalance = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/services/{id}/rebalance", ServedBy: ByLeader,
})

// RouteRuns returns the runs of all cron jobs.
var RouteRuns = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/runs", ServedBy: ByLeader,
	Viewer:   &ViewerRule{Fields: allowlist.Runs},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteRun starts a run of a cron job.
var RouteRun = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/services/{id}/run", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteServiceLogin stores a login for a service's image.
var RouteServiceLogin = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/services/{id}/login", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnObjects, Params: ParamImage},
})

// RouteCreateOneOff prepares a task for a one-off command.
var RouteCreateOneOff = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/services/{id}/command", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteCreateFiles creates a task that has a replica's volumes and runs no program.
var RouteCreateFiles = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/services/{id}/files", ServedBy: ByLeader,
})

// RouteStartOneOff starts the task of a one-off command.
var RouteStartOneOff = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/commands/{id}/start", ServedBy: ByLeader,
	Audit:    Audit{Omit: true},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteStopOneOff stops the task of a one-off command.
var RouteStopOneOff = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/commands/{id}/stop", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteRemoveOneOff deletes the task of a one-off command.
var RouteRemoveOneOff = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/commands/{id}", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteTaskGet passes a GET request to a task's engine.
var RouteTaskGet = define(Route{
	Method: http.MethodGet, Path: taskPath, ServedBy: ByManager,
	Streams:  true,
	Viewer:   &ViewerRule{InTask: true},
	Deployer: DeployerRule{Gets: OwnTasks, Params: taskParams},
})

// RouteTaskHead passes a HEAD request to a task's engine.
var RouteTaskHead = define(Route{
	Method: http.MethodHead, Path: taskPath, ServedBy: ByManager,
	Viewer:   &ViewerRule{InTask: true},
	Deployer: DeployerRule{Gets: OwnTasks, Params: taskParams},
})

// RouteTaskPost passes a POST request to a task's engine, or connects to one of its ports.
var RouteTaskPost = define(Route{
	Method: http.MethodPost, Path: taskPath, ServedBy: ByManager,
	Streams:  true,
	Viewer:   &ViewerRule{InTask: true},
	Deployer: DeployerRule{Gets: OwnTasks, Params: taskParams},
})

// RouteTaskPut copies files into a task.
var RouteTaskPut = define(Route{
	Method: http.MethodPut, Path: taskPath, ServedBy: ByManager,
	Body: ArchiveBody,
})

// RouteResolve resolves a name or an address in a network.
var RouteResolve = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/networks/{id}/resolve", ServedBy: ByEither,
})

// RouteLogs searches the logs of all services. agent/logs has its parameters and its stream.
var RouteLogs = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/logs", ServedBy: ByManager,
	CatchesUp: true,
	Streams:   true,
	Viewer:    &ViewerRule{NeedsLogs: true, Params: logs.Params},
})

// RouteKnownTag returns the KnownTag for ParamImage, and optionally ParamBuiltFor.
var RouteKnownTag = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/images/known", ServedBy: ByManager,
	CatchesUp: true,
	Deployer:  DeployerRule{Gets: OwnObjects, Params: ParamImage},
})

// RoutePlanBuild says whether a manager has run a build, and which one has the cache.
var RoutePlanBuild = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/images/plan", ServedBy: ByManager,
	CatchesUp: true,
	Audit:     Audit{Omit: true},
	Deployer:  DeployerRule{Gets: OwnObjects},
})

// RouteBaseImages copies a build's base images from other managers.
var RouteBaseImages = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/images/bases", ServedBy: ByManager,
	Audit:    Audit{Omit: true},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteTagBuild gives the result of a build its names.
var RouteTagBuild = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/images/{id}/tag", ServedBy: ByManager,
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteUploadIndex returns the delta.Index of what the node has of the caller's upload with a stack and a name.
var RouteUploadIndex = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/uploads/index", ServedBy: ByNode,
	Deployer: DeployerRule{Gets: OwnObjects, Params: "stack name"},
})

// RouteRecordImage is how a manager tells the leader about an image.
var RouteRecordImage = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/images/record", ServedBy: ByLeader,
})
